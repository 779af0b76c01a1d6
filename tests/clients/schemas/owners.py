"""The log `_schemas` of another registry."""

import json

from confluent_kafka import KafkaError
from mirroring.mirror import Mirror
from scenario.checks import equal
from scenario.site import Site
from tiering.cluster import Cluster
from tiering.log import Log

from .registry import ask, framed, record, register, write


def store(cluster: Cluster, subject: str, schema_id: int, schema: str | None) -> list[int]:
    """Writes a version, or its tombstone, as another registry does."""
    key = json.dumps({"keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 1})
    value = {"subject": subject, "version": 1, "id": schema_id, "schema": schema, "deleted": False}
    return write(cluster, "_schemas", json.dumps(value).encode() if schema else None, key=key)


def another_registry_is_adopted_and_released(site: Site) -> None:
    cluster = Cluster(site, None, pyramids=3)
    Log(cluster, "_schemas").create({"cleanup.policy": "compact"}, partitions=1)
    store(cluster, "orders-value", 7, record("a"))
    store(cluster, ":.staging:orders-value", 7, record("b"))
    equal(register(cluster, "orders-value", record("a")), 7)
    refusal = ask(cluster, "POST", "/subjects/orders-value/versions", {"schema": record("c")})
    assert "pyralog schema adopt" in refusal["message"], refusal
    assert "is in a context" in cluster.run_once("schema", "adopt").stderr
    equal(store(cluster, ":.staging:orders-value", 7, None), [])

    assert "with 1 subject" in cluster.run("schema", "adopt")
    equal(store(cluster, "late", 8, record("d")), [KafkaError.POLICY_VIOLATION])
    equal([register(cluster, "orders-value", record(it)) for it in "ac"], [7, 100_008])
    policy = "SELECT value FROM sys.log_settings WHERE log = '_schemas' AND key = 'cleanup.policy'"
    equal(cluster.sql(policy), ["delete"])
    cluster.run("schema", "release")
    equal([cluster.sql(policy), store(cluster, "late", 100_009, record("d"))], [["compact"], []])
    equal(ask(cluster, "GET", "/subjects"), ["late", "orders-value"])


def a_promoted_mirror_keeps_its_ids(site: Site) -> None:
    old = Cluster(site, None)
    first = register(old, "orders-value", record("a"))
    Log(old, "orders").create({})
    write(old, "orders", framed(first, 1))
    taken = Mirror(site, old.bootstrap())
    register(taken, "other-value", record("other"))
    assert "schema 1 of the other cluster" in taken.refused("create")
    taken.mirror("create", "--accept-other-schemas", "--check")

    new = Mirror(site, old.bootstrap())
    new.mirror("create")
    new.wait_for_end("_schemas/0", 1)
    assert "mirror promote" in new.run_once("schema", "adopt").stderr
    new.wait_for_end("orders/0", 1)
    new.mirror("pause")
    missed = register(old, "orders-value", record("b"))
    new.mirror("promote", "--accept-data-loss")
    new.run("schema", "adopt")
    later = register(new, "orders-value", record("c"))
    write(new, "orders", framed(missed, 2), framed(later, 3))
    query = "SELECT _value ->> 'a', _value ->> 'b', _value ->> 'c' FROM orders ORDER BY _offset"
    equal(new.sql(query), ["1,,", ",,", ",,3"])
