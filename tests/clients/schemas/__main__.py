"""Runs scenarios of the schema registry."""

from scenario.runner import Scenario, main

SCENARIOS = {
    "api": Scenario(".api.the_client_of_confluent_uses_each_route"),
    "serializers": Scenario(".serializers.all_formats_reach_sql"),
    "javascript": Scenario(".serializers.two_languages_read_each_other"),
    "secure": Scenario(".rights.a_grant_for_a_log_is_enough"),
    "kills": Scenario(".faults.kills_give_no_id_twice", 200, 2),
    "many-kills": Scenario(".faults.kills_give_no_id_twice", 1_000, 10),
    "avro-pairs": Scenario(".oracles.avro_agrees_with_python", 500),
    "many-avro-pairs": Scenario(".oracles.avro_agrees_with_python", 10_000),
    "protobuf-values": Scenario(".oracles.protobuf_agrees_with_python"),
}

if __name__ == "__main__":
    main("schemas", __doc__, SCENARIOS)
