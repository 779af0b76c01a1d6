"""Runs scenarios of what clients expect, with real processes."""

from scenario.runner import main

from . import admin_requests, appends, healing, kafkajs, missed_moves, transactional

SCENARIOS = {
    "repeated-appends": appends.a_key_stores_each_record_once,
    "changed-limit": appends.a_changed_limit_repeats_no_record,
    "ignored-settings": admin_requests.settings_without_effect_are_named,
    "newer-requests": admin_requests.newer_requests_are_answered,
    "dead-coordinator": transactional.pipelines_outlive_a_coordinator,
    "dead-receiver": healing.a_drain_outlives_its_receiver,
    "early-witness": healing.a_reassigned_copy_outlives_its_receiver,
    "dead-giver": healing.a_dead_giver_is_not_replaced,
    "restored-giver": healing.a_restored_giver_is_not_called_in_sync,
    "restored-receiver": healing.a_move_to_a_restored_node_keeps_a_transaction,
    "silent-receiver": healing.status_names_the_end_of_a_move_that_never_began,
    "stale-directory": healing.a_copy_that_missed_a_move_rejoins_without_obelisks,
    "stale-controller": missed_moves.a_controller_that_missed_moves_does_not_admit_itself,
    "kept-reassignment": healing.balancing_keeps_a_reassignment,
    "idle-failover": healing.an_idle_cluster_notices_a_silent_node,
    "next-planner": healing.a_new_planner_continues_the_wait_for_a_repair,
    "logged-timeout": transactional.a_timeout_is_logged,
    "python-timeout": transactional.kafka_python_commits_no_expired_transaction,
    "kafkajs-restart": kafkajs.transactions_end_after_a_restart,
    "kafkajs-batches": kafkajs.later_batches_need_no_coordinator,
    "late-abort": transactional.a_commit_is_never_reported_as_aborted,
    "aborted-times": transactional.a_lookup_by_time_skips_aborts,
}

if __name__ == "__main__":
    main("expectations", __doc__, SCENARIOS)
