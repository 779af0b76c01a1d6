//! The scenarios of `tests/clients/mirroring`.

scenarios! { mirroring
    "needs namespaces": stored_forms, gaps_after_a_restart, codecs, lost_records, bad_batches,
        removed_records, following, deleted_topic, moving_group, blocked_groups, new_producers, late_records, refusals,
        secure_source, dev_mirror, restored, kills, empty_partition, column_files, other_records,
        restored_promotion;
    "soak: needs namespaces": many_kills;
}
