//! The scenarios and checks of `tests/clients`, each as a test. They need the clients that
//! `.ci/test` installs in the target directory.

use pyralog_effort::{choose, seeds};
use pyralog_tests::flights::repository;
use pyralog_tests::{binary, kept_logs, rng};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// Makes a module of tests for a Python package. Each group of names follows what it needs.
macro_rules! scenarios {
    ($package:ident $($needs:literal: $($name:ident),+;)+) => {
        mod $package {
            $($(
                #[test]
                #[ignore = $needs]
                fn $name() {
                    super::run_scenario(stringify!($package), stringify!($name));
                }
            )+)+

            #[test]
            #[ignore = "needs the Python clients"]
            fn each_scenario_is_a_test() {
                super::assert_names(stringify!($package), &[$($(stringify!($name)),+),+]);
            }
        }
    };
}

scenarios! { analytics
    "needs namespaces": agreement, faults, stages, failed_tasks, open_in_tasks,
        shuffles, skew, pins, iceberg,
        snapshot_follower, snapshot_policy, snapshot_lookups, snapshot_recovery,
        snapshot_without_begin, cursor_warnings, iceberg_reset, iceberg_cut,
        iceberg_history, iceberg_transactions, iceberg_removal, iceberg_open,
        iceberg_behind, iceberg_upgrade, tiered, reused_offsets,
        transactions, psql, pandas, arrow, grafana, types, sessions, logins, hostile, avro;
}

scenarios! { console
    "needs namespaces": pages, monitoring;
    "needs namespaces and Chromium": tour, failover, markup, logins, backups, mirrors,
        schemas, access, queues;
}

scenarios! { consumer_protocol
    "needs namespaces": patterns, feature_level;
    "needs namespaces and Node": migration, joining, static_member;
}

scenarios! { expectations
    "needs namespaces": repeated_appends, ignored_settings, newer_requests, dead_coordinator,
        aborted_times, dead_receiver, early_witness, dead_giver, kept_reassignment, late_abort,
        changed_limit, logged_timeout, python_timeout;
    "needs namespaces and Node": kafkajs_restart, kafkajs_batches;
    "soak: needs namespaces": idle_failover, next_planner, restored_giver, restored_receiver,
        silent_receiver;
    "soak: needs namespaces and root": stale_directory, stale_controller;
}

scenarios! { kafka_clients
    "needs namespaces": moved_coordinator, listed_logs, dead_cluster, lost_search, unstable_offset;
    "needs namespaces and Node": six_clients, created_again;
    "needs namespaces and Go": kafka_go;
    "soak: needs namespaces and Node": platformatic_failover, drained_commits;
}

scenarios! { long_runs
    "release check: needs namespaces and the program of an earlier release": upgrade;
    "needs namespaces": paused_node;
    "soak: needs namespaces": all_features, actor_restarts;
    "soak of 240 minutes: needs namespaces": steady_hour, first_commands;
}

scenarios! { mirroring
    "needs namespaces": stored_forms, gaps_after_a_restart, codecs, lost_records, bad_batches,
        removed_records, following, deleted_topic, moving_group, blocked_groups, new_producers, late_records, refusals,
        secure_source, dev_mirror, restored, kills, empty_partition, column_files, other_records,
        restored_promotion;
    "soak: needs namespaces": many_kills;
}

scenarios! { queues
    "needs namespaces": commands, scheduled, limits, kinds_of_logs, restored, rolled_back, secure,
        no_uploads, after_rollback, old_catalog, dead_memory, small_client, lost_shard,
        paused_node, stale_node, evicted, new_epochs, new_leader, mixed_errors, partial_retry,
        added_partitions, diverged, slow_read, idle_workers, kills;
    "soak: needs namespaces": many_kills, slow_restore, many_partitions;
}

scenarios! { schemas
    "needs namespaces": api, limits, commands, serializers, required, adoption, adoption_restored,
        mirrored, restored, rollbacks, archives, emptied, deleted, retired, two_restores, other_source,
        full_disk, stale_node, kills, avro_pairs, protobuf_values;
    "needs namespaces and Node": javascript, secure;
    "soak: needs namespaces": many_kills, many_avro_pairs;
}

scenarios! { security
    "release check: needs namespaces and the program of an earlier release": upgrade;
    "needs namespaces": migration, rotation, no_rights, programs, revocation, management,
        transactional_ids, quotas, logins, own_certificate, before_login, manual, restore, subjects,
        monitor, older_client, revoked_logins, oidc_url, chains, passwords, even_quotas, mixed_quotas, idle_strangers,
        cut_links;
    "needs namespaces and Node": clients;
}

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

mod clients {
    use super::*;

    #[test]
    #[ignore = "needs Node"]
    fn each_client_works_through_each_node() {
        run(python().arg("any_node.py").arg(binary::path()));
    }

    #[test]
    #[ignore = "needs the Python clients"]
    fn the_checker_of_histories_finds_each_anomaly() {
        run(python().arg("histories/judge_test.py"));
    }

    #[test]
    #[ignore = "needs the Python clients"]
    fn histories_of_groups_have_no_anomaly() {
        let seeds = seeds(4, 20, 200);
        let mut command = python();
        command.arg("histories/histories.py").arg(binary::path());
        command.args(["--seeds".to_owned(), seeds.start.to_string(), seeds.end.to_string()]);
        // The script keeps the folder of a wrong history.
        if let Some(logs) = kept_logs::folder() {
            std::fs::create_dir_all(&logs).unwrap();
            command.env("TMPDIR", logs);
        }
        run(&mut command);
    }
}

fn python() -> Command {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap();
    let python = target.join("clients/bin/python");
    assert!(python.exists(), "the clients are missing: run `.ci/test --install`");
    let mut command = Command::new(python);
    command.current_dir(repository().join("tests/clients")).env("CARGO_TARGET_DIR", target);
    command
}

/// The end of the errors is repeated in the panic, which the summary of a run shows.
fn run(command: &mut Command) -> String {
    let ended = binary::FinishedCommand::from(command.output().unwrap());
    println!("{}{}", ended.stdout, ended.stderr);
    let output = if ended.stderr.is_empty() { &ended.stdout } else { &ended.stderr };
    let lines: Vec<_> = output.lines().collect();
    assert!(ended.code == 0, "{}", lines[lines.len().saturating_sub(8)..].join("\n"));
    ended.stdout
}

fn run_scenario(package: &str, name: &str) {
    let runs_full = match name {
        "agreement" | "faults" | "bank" | "bank_without_obelisk" => 10,
        "pipeline" => 6,
        "restored_shop_minio" => 20,
        _ => 1,
    };
    for seed in (rng::seed()..).take(choose(1, 1, runs_full)) {
        let mut command = python();
        command.args(["-m", package]).arg(binary::path()).arg(name.replace('_', "-"));
        command.args(kept_logs::folder().map(|logs| format!("--logs={}", logs.display())));
        println!("seed {seed}");
        run(command.arg(format!("--seed={seed}")));
    }
}

fn assert_names(package: &str, tests: &[&str]) {
    let scenarios = run(python().args(["-m", package, "--list"])).replace('-', "_");
    assert_eq!(scenarios.lines().collect::<BTreeSet<_>>(), tests.iter().copied().collect());
}
