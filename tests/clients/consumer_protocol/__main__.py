"""Runs scenarios of the consumer protocol (KIP-848) with real clients and nodes."""

from scenario.runner import Scenario, main

SCENARIOS = {
    "migration": Scenario(".migration.protocol_changes_under_kills"),
    "patterns": Scenario(".patterns.patterns_follow_logs_and_rules"),
    "joining": Scenario(".joining.others_read_while_a_member_joins"),
    "static-member": Scenario(".joining.a_static_member_restarts_alone"),
}

if __name__ == "__main__":
    main("consumer_protocol", __doc__, SCENARIOS)
