"""Runs scenarios of transactions with real clients and real processes."""

from functools import partial

from scenario.runner import Scenarios, main
from tiering.servers.folder import Folder
from tiering.servers.s3 import Minio

from . import (
    full_disk,
    log_restores,
    programs,
    readers,
    recoveries,
    restore_points,
    storage,
)
from .bank import planted
from .bank.run import transfers_are_atomic
from .pipeline.run import each_input_has_one_output

SCENARIOS: Scenarios = {
    "checker": planted.each_anomaly_is_found,
    # A run with an even seed has no Obelisk.
    "bank": lambda site: transfers_are_atomic(2 * site.seed - 1, site),
    "bank-without-obelisk": lambda site: transfers_are_atomic(2 * site.seed, site),
    "pipeline": lambda site: each_input_has_one_output(site.seed, site),
    "readers": readers.only_committed_records_are_read,
    "waiting-readers": readers.a_commit_wakes_readers,
    "trigger": programs.a_trigger_gets_each_committed_record,
    "outputs": programs.outputs_are_not_doubled,
    "compacted": storage.compaction_keeps_committed_values,
    "tiered": storage.cold_records_keep_their_outcomes,
    "local-aborts": storage.local_aborts_cost_no_requests,
    "restored": storage.a_restore_keeps_outcomes,
    "restored-cluster": storage.a_restored_cluster_aborts_open_transactions,
    "restored-shop": partial(restore_points.each_order_has_its_outputs, Folder),
    "restored-shop-minio": partial(restore_points.each_order_has_its_outputs, Minio),
    "restored-until": restore_points.a_later_commit_is_left_out,
    "restored-deleted-log": log_restores.commits_behind_an_open_transaction_return,
    "restored-busy-log": log_restores.a_busy_log_is_restored_whole,
    "restored-log-until": log_restores.a_time_within_a_transaction_takes_a_point,
    "lost-abort": partial(recoveries.a_lost_abort_stays_an_abort, 3),
    "lost-abort-and-coordinator": partial(recoveries.a_lost_abort_stays_an_abort, 1),
    "recovered-commit": recoveries.a_decided_commit_ends_only_its_own_records,
    "recovered-earlier": recoveries.a_later_transaction_is_not_interrupted,
    "restored-other": recoveries.a_restored_log_ends_no_other_transaction,
    "recovered-groups": recoveries.groups_skip_no_new_record,
    "point-and-deletions": restore_points.deletions_end_only_one_attempt,
    "point-and-failure": restore_points.one_failed_upload_ends_no_attempt,
    "missed-recoveries": recoveries.a_coordinator_applies_the_recoveries_that_it_has_missed,
    "second-loss": recoveries.a_second_loss_brings_no_lost_offset_back,
    "second-loss-of-all": recoveries.the_newest_uploads_bring_no_lost_offset_back,
    "lost-log": recoveries.a_log_that_the_copy_lacks_has_lost_its_records,
    "lost-transaction": recoveries.a_transaction_that_lost_all_its_records_aborts,
    "restored-within": log_restores.no_transaction_spans_a_restore,
    "restored-after-cut": log_restores.lost_records_hide_no_new_ones,
    "full-and-expired": full_disk.the_expiry_of_all_records_frees_a_full_disk,
    "full-disk": full_disk.retention_frees_a_full_disk,
    "full-disks": partial(full_disk.the_end_of_a_transaction_frees_the_disks, True),
    "full-followers": partial(full_disk.the_end_of_a_transaction_frees_the_disks, False),
    "full-and-freed": full_disk.writes_resume_when_enough_disks_have_room,
    "full-reserve": full_disk.a_restarted_leader_does_not_wait_for_a_full_follower,
}

if __name__ == "__main__":
    main("transactions", __doc__, SCENARIOS)
