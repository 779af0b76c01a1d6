"""Runs scenarios of the schema registry."""

from functools import partial

from scenario.runner import Scenarios, main

from . import (
    api,
    commands,
    faults,
    losses,
    oracles,
    owners,
    required,
    rights,
    serializers,
)

SCENARIOS: Scenarios = {
    "api": api.the_client_of_confluent_uses_each_route,
    "limits": api.bad_requests_get_quick_refusals,
    "commands": commands.files_are_read_as_people_save_them,
    "serializers": serializers.all_formats_reach_sql,
    "javascript": serializers.two_languages_read_each_other,
    "secure": rights.a_grant_for_a_log_is_enough,
    "required": required.a_log_refuses_other_values,
    "adoption": owners.another_registry_is_adopted_and_released,
    "adoption-restored": owners.a_restore_keeps_an_adoption,
    "mirrored": owners.a_promoted_mirror_keeps_its_ids,
    "restored": faults.a_restore_reuses_no_id,
    "rollbacks": losses.each_rollback_skips_further,
    "archives": losses.archives_need_a_confirmation_also_with_a_bucket,
    "emptied": losses.an_emptied_log_skips_at_any_leader,
    "deleted": losses.a_deleted_log_retires_all_ids,
    "retired": losses.retired_ids_come_with_a_restored_log,
    "two-restores": losses.two_restores_claim_different_ids,
    "full-disk": losses.a_full_disk_wastes_no_claim,
    "other-source": losses.a_mirror_notices_other_schemas,
    "stale-node": faults.a_node_without_the_log_never_answers_404,
    "kills": partial(faults.kills_give_no_id_twice, 200, 2),
    "many-kills": partial(faults.kills_give_no_id_twice, 1_000, 10),
    "avro-pairs": partial(oracles.avro_agrees_with_python, 500),
    "many-avro-pairs": partial(oracles.avro_agrees_with_python, 10_000),
    "protobuf-values": oracles.protobuf_agrees_with_python,
}

if __name__ == "__main__":
    main("schemas", __doc__, SCENARIOS)
