//! The scenarios of `tests/clients/transactions`.

scenarios! { transactions
    "needs namespaces": checker, bank, bank_without_obelisk, pipeline, readers, waiting_readers,
        trigger, outputs, compacted, tiered, restored, restored_cluster, restored_shop,
        restored_until, restored_deleted_log, restored_busy_log, restored_log_until, full_disk,
        local_aborts, lost_abort, lost_abort_and_coordinator, recovered_commit, recovered_earlier,
        recovered_groups, restored_other, full_disks, point_and_deletions, lost_transaction,
        restored_within, restored_after_cut, lost_log, full_and_expired, missed_recoveries,
        second_loss, second_loss_of_all, point_and_failure;
    "soak: needs namespaces": full_followers, full_and_freed, full_reserve;
    "soak: needs namespaces and MinIO": restored_shop_minio;
}
