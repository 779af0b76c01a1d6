"""Runs scenarios of mirrors, with a second Pyralog, librdkafka's mock and a scripted broker."""

from functools import partial

from scenario.runner import Scenarios, main

from . import batches, faults, moving, sources

SCENARIOS: Scenarios = {
    "codecs": batches.all_codecs_arrive_from_the_mock,
    "moving-group": moving.a_group_neither_skips_nor_repeats,
    "secure-source": sources.a_source_can_have_logins,
    "dev-mirror": sources.one_flag_mirrors_a_cluster,
    "kills": partial(faults.kills_change_no_record, 20_000, 4),
    "many-kills": partial(faults.kills_change_no_record, 1_000_000, 50),
}

if __name__ == "__main__":
    main("mirroring", __doc__, SCENARIOS)
