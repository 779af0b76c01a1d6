"""The routes of the registry, and their refusals."""

import json
import time
from collections.abc import Callable
from typing import Any

from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
)
from confluent_kafka.schema_registry.error import SchemaRegistryError
from ports import free_addresses
from scenario.checks import equal
from scenario.site import Site
from tiering.cluster import Cluster

from .registry import ask, call, record, register


def code_of(request: Callable[[], object]) -> int:
    try:
        request()
    except SchemaRegistryError as error:
        return int(error.error_code)
    return 0


def the_client_of_confluent_uses_each_route(site: Site) -> None:
    [address] = free_addresses(1)
    cluster = Cluster(site, None, registry_addr=address)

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


def bad_requests_get_quick_refusals(site: Site) -> None:
    cluster = Cluster(site, None, pyramids=2)
    register(cluster, "s", record("a"))
    padded = json.dumps({"type": "int", "doc": "x" * 1_000_000})
    for number, node in enumerate(cluster.running()):
        equal(call(node, "POST", f"/subjects/large{number}/versions", {"schema": padded})[0], 200)
    rules = {"schema": record("a"), "ruleSet": {"domainRules": [{"name": "encrypt"}]}}
    cases: list[tuple[str, str, object, int]] = [
        ("POST", "/subjects/s/versions", rules, 42210),
        ("POST", "/subjects/s/versions", {"schema": padded * 2}, 42209),
        ("POST", "/subjects/s/versions", {"schema": "[" * 1_000_000}, 42201),
        ("POST", "/subjects/s/versions", {"schema": "int", "schemaType": "XML"}, 422),
        ("POST", "/subjects/s/versions", {}, 422),
        ("POST", "/subjects/:.staging:s/versions", {"schema": record("a")}, 42208),
        ("PUT", "/config", {"compatibility": "FULL", "defaultRuleSet": rules["ruleSet"]}, 42205),
        ("PUT", "/config", {"compatibility": "ANY"}, 42203),
        ("GET", "/config/s", None, 40408),
        ("GET", "/subjects/s/versions/0", None, 42202),
        ("GET", "/subjects/s/versions/2", None, 40402),
        ("GET", "/subjects/t/versions", None, 40401),
        ("GET", "/exporters", None, 42205),
        ("GET", "/associations/resources/-/s", None, 404),
        ("PATCH", "/subjects", None, 405),
    ]
    for method, path, body, code in cases:
        began, answer = time.monotonic(), ask(cluster, method, path, body)
        equal((path, answer["error_code"]), (path, code))
        assert len(answer["message"]) < 1_000 and time.monotonic() - began < 10, answer
    assert "pyralog schema release" in cluster.run_once("log", "delete", "_schemas").stderr
    refused = cluster.run_once("log", "alter", "_schemas", "--set=retention.ms=1")
    assert "log-of-registry" in refused.stderr, refused
