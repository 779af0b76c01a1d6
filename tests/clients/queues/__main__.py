"""Runs scenarios of share groups."""

from functools import partial

from scenario.runner import Scenarios, main

from . import commands, epochs, faults, logs, rights

SCENARIOS: Scenarios = {
    "commands": commands.failed_jobs_back_off_die_and_return,
    "scheduled": commands.no_record_is_offered_before_its_time,
    "limits": commands.bad_requests_change_nothing,
    "dead-memory": commands.dead_records_pause_no_queue,
    "small-client": commands.responses_fit_the_limit_of_a_client,
    "idle-workers": commands.idle_workers_delay_no_acknowledgement,
    "many-partitions": commands.one_request_ends_the_locks_of_many_partitions,
    "kinds-of-logs": logs.only_records_that_exist_are_offered,
    "restored": logs.a_queue_goes_on_in_a_tiered_log_and_after_restores,
    "no-uploads": logs.a_log_without_uploads_is_restored_above_its_epochs,
    "after-rollback": logs.a_restore_follows_a_rollback,
    "old-catalog": logs.a_restore_corrects_a_queue_that_is_newer_than_the_catalog,
    "added-partitions": logs.a_restore_forgets_the_queues_of_partitions_that_it_lacks,
    "diverged": logs.the_lost_records_in_a_diverged_backup_are_offered,
    "slow-read": logs.a_slow_read_is_no_empty_queue,
    "rolled-back": logs.new_records_at_lost_offsets_are_offered,
    "stale-node": logs.a_node_that_has_missed_a_restore_takes_no_queue,
    "slow-restore": logs.a_queue_outlasts_a_slow_restore,
    "evicted": logs.an_evicted_queue_repeats_no_job,
    "secure": rights.each_letter_needs_the_rights_of_its_author,
    "lost-shard": faults.an_acceptance_waits_for_its_commit,
    "paused-node": faults.a_paused_node_stops_no_work_in_other_partitions,
    "new-epochs": epochs.no_request_fails_while_the_leader_stays,
    "new-leader": epochs.a_new_leader_ends_the_locks_and_no_waiting_take,
    "mixed-errors": epochs.an_unknown_outcome_outranks_other_errors,
    "partial-retry": epochs.a_retry_of_some_partitions_says_so,
    "kills": partial(faults.workers_share_a_queue_under_faults, 20_000, 2),
    "many-kills": partial(faults.workers_share_a_queue_under_faults, 1_000_000, 9),
}

if __name__ == "__main__":
    main("queues", __doc__, SCENARIOS)
