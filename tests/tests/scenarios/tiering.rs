//! The scenarios of `tests/clients/tiering`.

scenarios! { tiering
    "release check: needs namespaces and the program of an earlier release": upgrade;
    "needs namespaces": flights_january, restore_without_node, kill_before_steps, kill_after_steps,
        paused_leader, deleted_key, restore_cluster, bucket_hanging, bucket_down, bucket_throttled,
        store_s3, store_gcs, store_folder, memory, restore_until, lost_answers,
        refused_manifests, refused_catalogs, point_without_manifest,
        wrong_key_gcs,
        missing_bucket, no_create_if_absent, damaged_object, damaged_copy, damaged_backup,
        diverged, reset,
        missing_folder, older_bucket, lost_manifests, missing_object, newest_manifests, local_copy,
        damaged_object_cut, local_copy_damaged, object_put_back,
        abandoned_records, move_without_local_records, sql_without_bucket, private_ca,
        platform_options,
        restored_positions, restored_calls, restored_cluster_positions, restored_during_upgrade,
        restored_letters, archived_object, lost_call, surviving_call, cold_loss,
        upload_requests, excluded_log, deletion_without_bucket, archived_counters,
        restored_twice, damaged_point, restore_warnings, repaired_backup, read_only_bucket,
        reused_name, stopped_uploads, start_without_bucket, archived_moves, archived_in_turn, archived_actors,
        unconfirmed_copy, archived_replacement, forgotten_upload,
        reused_epochs;
    "needs namespaces and faketime": restored_time;
    "needs namespaces and Node": store_azure, wrong_key_azure, renewed_key;
    "soak: needs namespaces": keys_model;
    "soak: needs namespaces, and writes 600 MB": flights_year;
}
