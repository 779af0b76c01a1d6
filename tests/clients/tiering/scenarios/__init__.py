"""The scenarios by name."""

from collections.abc import Callable
from functools import partial

from scenario.site import Site

from ..servers import proxy
from ..servers.azure import Azure
from ..servers.folder import Folder
from ..servers.gcs import Gcs
from ..servers.s3 import S3
from . import (
    connections,
    failovers,
    flights,
    losses,
    lost_files,
    memory,
    moves,
    outages,
    positions,
    repairs,
    restore_cluster,
    restore_log,
    restored_numbers,
    stores,
    uploads,
)

SCENARIOS: dict[str, Callable[[Site], None]] = {
    "flights-year": partial(flights.compare, file="flights-2013.csv.zst"),
    "flights-january": partial(flights.compare, file="flights-2013-01.csv.zst"),
    "restore-without-node": moves.restore_without_node,
    "kill-before-steps": partial(failovers.kill_at_each_step, after=False),
    "kill-after-steps": partial(failovers.kill_at_each_step, after=True),
    "paused-leader": failovers.paused_leader,
    "deleted-key": restore_log.deleted_key,
    "restore-cluster": restore_cluster.all_disks_lost,
    "bucket-hanging": partial(outages.outage, fault=proxy.hanging),
    "bucket-down": partial(outages.outage, fault=proxy.down),
    "bucket-throttled": partial(outages.outage, fault=proxy.throttled),
    "store-s3": partial(stores.life_of_a_log, start_store=S3),
    "store-azure": partial(stores.life_of_a_log, start_store=Azure),
    "store-gcs": partial(stores.life_of_a_log, start_store=Gcs),
    "store-folder": partial(stores.life_of_a_log, start_store=Folder),
    "memory": memory.stays_flat,
    "restore-until": restore_log.until,
    "restored-positions": positions.readers_continue,
    "restored-calls": positions.an_uncommitted_call_is_not_repeated,
    "restored-cluster-positions": positions.a_restored_cluster_keeps_them,
    "restored-during-upgrade": positions.the_first_restore_raises_the_level,
    "restored-letters": positions.dead_letters_are_replayed_once,
    "lost-call": losses.a_new_record_gets_its_own_call,
    "surviving-call": losses.a_surviving_record_keeps_its_call,
    "cold-loss": losses.a_loss_is_found_among_cold_records,
    "archived-counters": restored_numbers.archives_repeat_no_value,
    "restored-time": restored_numbers.time_does_not_go_back,
    "upload-requests": uploads.an_upload_takes_three_requests,
    "excluded-log": uploads.a_log_stays_out_of_the_bucket,
    "deletion-without-bucket": uploads.a_deletion_counts_the_lost_records,
    "lost-answers": outages.lost_answers,
    "wrong-key-gcs": outages.wrong_gcs_key,
    "wrong-key-azure": outages.wrong_azure_key,
    "renewed-key": outages.renewed_key,
    "archived-object": outages.archived_object,
    "private-ca": connections.private_authority,
    "platform-options": connections.platform_options,
    "missing-bucket": outages.missing_bucket,
    "no-create-if-absent": outages.no_create_if_absent,
    "damaged-object": repairs.damaged_object,
    "damaged-copy": repairs.damaged_copy,
    "damaged-backup": repairs.damaged_backup,
    "diverged": repairs.diverged,
    "reset": repairs.reset,
    "missing-folder": lost_files.missing_folder,
    "older-bucket": lost_files.older_bucket,
    "lost-manifests": lost_files.lost_manifests,
    "missing-object": partial(lost_files.lost_object, Gcs.remove),
    "damaged-object-cut": partial(lost_files.lost_object, lost_files.damage),
    "newest-manifests": lost_files.newest_manifests,
    "local-copy": partial(lost_files.local_copy, Gcs.remove),
    "local-copy-damaged": partial(lost_files.local_copy, lost_files.damage),
    "abandoned-records": lost_files.abandoned_records,
    "move-without-local-records": moves.without_local_records,
    "sql-without-bucket": outages.sql_without_bucket,
}
