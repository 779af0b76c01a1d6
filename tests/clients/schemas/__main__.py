"""Runs scenarios of the schema registry."""

from functools import partial

from scenario.runner import Scenarios, main

from . import api, faults, oracles, rights, serializers

SCENARIOS: Scenarios = {
    "api": api.the_client_of_confluent_uses_each_route,
    "serializers": serializers.all_formats_reach_sql,
    "javascript": serializers.two_languages_read_each_other,
    "secure": rights.a_grant_for_a_log_is_enough,
    "kills": partial(faults.kills_give_no_id_twice, 200, 2),
    "many-kills": partial(faults.kills_give_no_id_twice, 1_000, 10),
    "avro-pairs": partial(oracles.avro_agrees_with_python, 500),
    "many-avro-pairs": partial(oracles.avro_agrees_with_python, 10_000),
    "protobuf-values": oracles.protobuf_agrees_with_python,
}

if __name__ == "__main__":
    main("schemas", __doc__, SCENARIOS)
