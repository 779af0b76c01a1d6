"""Runs scenarios of mirrors, with a second Pyralog, librdkafka's mock and a scripted broker."""

from functools import partial

from scenario.runner import Scenarios, main

from . import batches, faults, following, moving, sources, stops

SCENARIOS: Scenarios = {
    "stored-forms": batches.only_committed_records_arrive,
    "gaps-after-a-restart": batches.a_single_node_remembers_gaps,
    "codecs": batches.all_codecs_arrive_from_the_mock,
    "lost-records": stops.a_source_that_lost_records_stops_its_partition,
    "bad-batches": stops.a_bad_batch_stops_its_partition,
    "removed-records": stops.removed_records_stop_their_partition,
    "empty-partition": stops.an_empty_partition_notices_a_gap,
    "column-files": batches.a_gap_takes_no_column_files,
    "other-records": moving.offsets_of_other_records_are_not_copied,
    "restored-promotion": faults.a_restore_before_a_promotion_reuses_no_offset,
    "following": following.topics_and_settings_are_followed,
    "deleted-topic": following.a_deleted_topic_delays_no_other_one,
    "moving-group": moving.a_group_neither_skips_nor_repeats,
    "blocked-groups": moving.a_group_that_would_skip_records_is_blocked,
    "new-producers": moving.new_producers_lose_nothing,
    "late-records": moving.late_records_are_reported_and_not_copied,
    "refusals": sources.mistakes_are_refused,
    "secure-source": sources.a_source_can_have_logins,
    "dev-mirror": sources.one_flag_mirrors_a_cluster,
    "restored": faults.a_standby_is_tiered_restored_and_promoted,
    "kills": partial(faults.kills_change_no_record, 20_000, 4),
    "many-kills": partial(faults.kills_change_no_record, 1_000_000, 50),
}

if __name__ == "__main__":
    main("mirroring", __doc__, SCENARIOS)
