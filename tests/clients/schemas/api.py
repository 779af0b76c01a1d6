"""Confluent's client uses the routes of the registry."""

from collections.abc import Callable
from typing import Any

from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
)
from confluent_kafka.schema_registry.error import SchemaRegistryError
from scenario.checks import equal
from scenario.cluster import Cluster
from scenario.ports import free_addresses
from scenario.site import Site

from .registry import ask, record


def code_of(request: Callable[[], object]) -> int:
    try:
        request()
    except SchemaRegistryError as error:
        return int(error.error_code)
    return 0


def the_client_of_confluent_uses_each_route(site: Site) -> None:
    [address] = free_addresses(1)
    cluster = Cluster(site, registry_addr=address).start()

    def new() -> Any:
        """A client without cached answers."""
        return SchemaRegistryClient({"url": f"http://{address}"})

    first, second, broken = (
        Schema(it) for it in [record("a"), record("b"), record("b", "bytes", "")]
    )
    equal([new().get_subjects(), new().get_compatibility()], [[], "BACKWARD"])
    equal(code_of(lambda: new().register_schema("s", Schema("{"))), 42201)
    equal(cluster.sql("SELECT name FROM sys.logs WHERE NOT internal"), [])
    subject = "a/b c%é"
    equal([new().register_schema(subject, it) for it in [first, second, first]], [1, 2, 1])
    equal(code_of(lambda: new().register_schema(subject, broken)), 409)
    equal(new().test_compatibility(subject, broken), False)
    equal(new().test_compatibility(subject, broken, version=1), True)
    found = new().lookup_schema(subject, second)
    equal((found.version, new().get_schema_by_guid(found.guid)), (2, new().get_schema(2)))
    equal([new().get_latest_version(subject).schema_id, new().get_versions(subject)], [2, [1, 2]])
    new().set_compatibility(subject, "none")
    equal([new().register_schema(subject, broken), new().get_compatibility(subject)], [3, "NONE"])

    user = Schema('["null", "R"]', references=[SchemaReference("R", subject, 1)])
    equal([new().register_schema("user", user), new().get_referenced_by(subject, 1)], [4, [4]])
    equal(code_of(lambda: new().delete_subject(subject)), 42206)
    equal(code_of(lambda: new().delete_version("user", 1, permanent=True)), 40407)
    equal([new().delete_version("user", 1), new().get_subjects()], [1, [subject]])
    equal(new().get_subjects_by_schema_id(4, deleted=True), ["user"])
    equal(new().delete_subject("user", permanent=True), [1])
    equal(code_of(lambda: new().get_schema(4)), 40403)

    equal(new().update_mode("imported", "IMPORT"), "IMPORT")
    body = {"schema": record("c"), "id": 70, "version": 5}
    equal(ask(cluster, "POST", "/subjects/imported/versions/", body)["version"], 5)
    equal(new().register_schema("next", Schema(record("d"))), 71)
    new().update_global_mode("READONLY")
    equal(code_of(lambda: new().register_schema("next", first)), 42205)
    query = "SELECT subject, version, id FROM sys.schemas WHERE id > 3 ORDER BY id"
    equal(cluster.sql(query), ["imported,5,70", "next,1,71"])
