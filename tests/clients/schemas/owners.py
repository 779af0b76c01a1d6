"""The log `_schemas` of another registry."""

import json
import time
from datetime import UTC, datetime

from confluent_kafka import KafkaError
from mirroring.mirror import Mirror
from scenario.checks import equal, eventually
from scenario.site import Site
from tiering.cluster import Cluster
from tiering.log import Log
from tiering.servers.folder import Folder

from .registry import ask, framed, record, register, write


def store(cluster: Cluster, subject: str, schema_id: int, schema: str | None) -> list[int]:
    """Writes a version, or its tombstone, as another registry does."""
    key = json.dumps({"keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 1})
    value = {"subject": subject, "version": 1, "id": schema_id, "schema": schema, "deleted": False}
    return write(cluster, "_schemas", json.dumps(value).encode() if schema else None, key=key)


def another_registry_is_adopted_and_released(site: Site) -> None:
    cluster = Cluster(site, None, pyramids=3)
    ask(cluster, "DELETE", "/config")
    Log(cluster, "_schemas").create({}, partitions=2)
    write(cluster, "_schemas", b"{}", partition=1)
    assert "only the first one" in cluster.run_once("schema", "adopt").stderr
    Log(cluster, "_schemas").delete()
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
    kept, new = (register(cluster, "orders-value", record(it)) for it in "ac")
    assert kept == 7 and 100_007 < new < 2**25, (kept, new)
    policy = "SELECT value FROM sys.log_settings WHERE log = '_schemas' AND key = 'cleanup.policy'"
    equal(cluster.sql(policy), ["delete"])
    cluster.run("schema", "release")
    equal([cluster.sql(policy), store(cluster, "late", new + 1, record("d"))], [["compact"], []])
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
    same = Mirror(site, old.bootstrap())
    register(same, "orders-value", record("a"))
    same.mirror("create")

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
    eventually(lambda: str(same.status()["problems"]), lambda it: "schema 2 of" in it, "a problem")

    # Another source would give the ids of a deleted registry other schemas.
    taken.run("schema", "release")
    taken.run("log", "delete", "_schemas")
    assert "a deleted registry" in taken.refused("create")


def a_restore_keeps_an_adoption(site: Site) -> None:
    old = Cluster(site, bucket := Folder(site.folder), tier_interval="1h")
    Log(old, "_schemas").create({}, partitions=1)
    store(old, "orders-value", 7, record("a"))
    old.run("backup", "now")
    time.sleep(0.01)
    before = datetime.now(UTC).isoformat()
    old.run("schema", "adopt")
    later = register(old, "orders-value", record("b"))
    Log(old, "_schemas").wait_backup(lambda it: it["uploaded_end"] == 3, "the upload")
    old.destroy()

    new = Cluster(site, bucket)
    new.run("restore", "--from", old.id)
    equal(ask(new, "GET", f"/schemas/ids/{later}")["id"], later)
    assert register(new, "orders-value", record("c")) > later
    ids = set()
    for _ in range(2):
        new.destroy()
        new = Cluster(site, bucket)
        new.run("restore", "--from", old.id, f"--until={before}")
        new.run("schema", "adopt")
        ids.add(register(new, "orders-value", record("c")))
    assert len(ids) == 2 and min(ids) > later, ids
