"""Runs scenarios of mirrors, with a second Pyralog, librdkafka's mock and a scripted broker."""

from scenario.runner import Scenario, main

SCENARIOS = {
    "codecs": Scenario(".batches.all_codecs_arrive_from_the_mock"),
    "moving-group": Scenario(".moving.a_group_neither_skips_nor_repeats"),
    "secure-source": Scenario(".sources.a_source_can_have_logins"),
    "dev-mirror": Scenario(".sources.one_flag_mirrors_a_cluster"),
    "kills": Scenario(".faults.kills_change_no_record", 20_000, 4),
    "many-kills": Scenario(".faults.kills_change_no_record", 1_000_000, 50),
}

if __name__ == "__main__":
    main("mirroring", __doc__, SCENARIOS)
