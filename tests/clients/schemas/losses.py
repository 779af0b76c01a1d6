"""No id gets a second schema after the log `_schemas` has gone back or is gone."""

import shutil
import subprocess

from mirroring.mirror import Mirror
from nodes import Node
from scenario.checks import equal, eventually
from scenario.site import Site
from tiering.cluster import Cluster, restored
from tiering.log import Log
from tiering.servers.folder import Folder
from tiering.servers.s3 import S3
from tiering.servers.store import PREFIX
from transactions.full_disk import ClusterWithDisks, fill

from .owners import store
from .registry import ask, record, register


def copy(source: object, target: object) -> None:
    """An Obelisk has a large sparse file."""
    subprocess.run(["cp", "-a", "--sparse=always", str(source), str(target)], check=True)


def archive(cluster: Cluster, nodes: list[Node]) -> None:
    for node in nodes:
        node.stop()
        shutil.rmtree(f"{node.data}.archive", ignore_errors=True)
        copy(node.data, f"{node.data}.archive")
    start(cluster, nodes)


def start(cluster: Cluster, nodes: list[Node]) -> None:
    if cluster.obelisk in nodes:
        cluster.obelisk.start()
    cluster.start(*(node.name for node in nodes if node is not cluster.obelisk))


def roll_back(cluster: Cluster, nodes: list[Node]) -> None:
    for node in nodes:
        node.kill()
        shutil.rmtree(node.data)
        copy(f"{node.data}.archive", node.data)
    with restored(*nodes):
        start(cluster, nodes)


def register_after_confirmation(cluster: Cluster, schema: str) -> int:
    refusal = ask(cluster, "POST", "/subjects/s/versions", {"schema": schema})
    assert "pyralog schema adopt" in refusal.get("message", ""), refusal
    assert "pyralog schema adopt" in str(cluster.get("/v1/cluster")["warnings"])
    cluster.run("schema", "adopt")
    assert "pyralog schema adopt" not in str(cluster.get("/v1/cluster").get("warnings"))
    return register(cluster, "s", schema)


def each_rollback_skips_further(site: Site) -> None:
    cluster = Cluster(site, None)
    pyramids = list(cluster.pyramids.values())
    ids = [register(cluster, "s", record("a"))]
    archive(cluster, pyramids)
    for field in "bcd":
        ids.append(register(cluster, "s", record(field)))
        roll_back(cluster, pyramids)
    assert ids == sorted(set(ids)), ids

    # These archives are older than the registry.
    cluster = Cluster(site, None)
    nodes = [*cluster.pyramids.values(), cluster.obelisk]
    archive(cluster, nodes)
    lost = register(cluster, "s", record("a"))
    roll_back(cluster, nodes)
    assert register_after_confirmation(cluster, record("b")) > lost
    # The operator can also confirm before the first schema.
    roll_back(cluster, nodes)
    cluster.run("schema", "adopt")
    known = register(cluster, "s", record("b"))
    assert known > lost

    archive(cluster, nodes)
    lost = register(cluster, "s", record("c"))
    roll_back(cluster, nodes)
    equal(register(cluster, "s", record("b")), known)
    assert register_after_confirmation(cluster, record("d")) > lost

    # One confirmation is enough for a restore.
    archive(cluster, nodes[:-1])
    lost = register(cluster, "s", record("e"))
    roll_back(cluster, nodes[:-1])
    assert register(cluster, "s", record("f")) > lost


def archives_need_a_confirmation_also_with_a_bucket(site: Site) -> None:
    old = Cluster(site, bucket := S3(site.folder))
    register(old, "s", record("a"))
    old.run("backup", "now")
    old.destroy()
    cluster = Cluster(site, bucket)
    cluster.run("restore", "--from", old.id)
    nodes = [*cluster.pyramids.values(), cluster.obelisk]
    archive(cluster, nodes)
    lost = register(cluster, "s", record("b"))
    roll_back(cluster, nodes)
    assert register_after_confirmation(cluster, record("c")) != lost
    equal(len(cluster.objects(f"{PREFIX}/schema-ids/")), 2)


def an_emptied_log_skips_at_any_leader(site: Site) -> None:
    for lost in 1, 100_001:
        cluster = Cluster(site, None)
        pyramids = list(cluster.pyramids.values())
        Log(cluster, "orders").create({})
        archive(cluster, pyramids)
        ask(cluster, "PUT", "/mode", {"mode": "IMPORT"})
        imported = {"schema": record("a"), "id": lost}
        equal(ask(cluster, "POST", "/subjects/s/versions", imported)["id"], lost)
        roll_back(cluster, pyramids)
        cluster.add_pyramids(2)
        cluster.run("log", "alter", "_schemas", "--replication-factor=3")
        Log(cluster, "_schemas").wait_in_sync()
        cluster.kill("pyramid-1")
        assert register(cluster, "s", record("b")) > lost
    raised = cluster.run_once("counter", "raise", "pyralog.retired-schema-ids", f"--to={2**32}")
    assert "needs no raise" in raised.stderr

    cluster.run("schema", "release")
    cluster.run("schema", "adopt")
    cluster.obelisk.kill()
    register(cluster, "s", record("c"))


def a_deleted_log_retires_all_ids(site: Site) -> None:
    cluster = Cluster(site, None, pyramids=2)
    for schema_id, is_readable in (500_000, True), (900_000, False):
        Log(cluster, "_schemas").create({}, partitions=1, replication_factor=1)
        store(cluster, "s", schema_id, record("a"))
        leader = Log(cluster, "_schemas").leader()
        if not is_readable:
            cluster.kill(leader)
        cluster.run("log", "delete", "_schemas")
        if not is_readable:
            cluster.start(leader)
        assert register(cluster, "s", record("b")) > schema_id
        cluster.run("schema", "release")
        cluster.run("log", "delete", "_schemas")


def retired_ids_come_with_a_restored_log(site: Site) -> None:
    old = Cluster(site, bucket := Folder(site.folder))
    Log(old, "orders").create({})
    retired = register(old, "orders-value", record("a"))
    old.run("schema", "release")
    old.run("log", "delete", "_schemas")
    old.run("backup", "now")
    restore = ["log", "restore", "orders", "--from", old.id]
    for flags in [], ["--accept-other-schemas"]:
        new = Cluster(site, bucket)
        new.run(*restore, *flags)
        assert register(new, "orders-value", record("b")) > retired
    new = Cluster(site, bucket)
    register(new, "other-value", record("b"))
    assert "schemas-differ" in new.run_once(*restore).stderr


def a_mirror_notices_other_schemas(site: Site) -> None:
    old = Cluster(site, None)
    register(old, "orders-value", record("a"))
    Log(old, "orders").create({})
    new = Mirror(site, old.bootstrap())
    new.mirror("create")
    new.wait_for_end("_schemas/0", 1)
    again = ["--from-scratch", "--log", "_schemas"]
    new.mirror("resume", *again)
    new.wait_for_end("_schemas/0", 1)

    old.run("schema", "release")
    old.run("log", "delete", "_schemas")
    Log(old, "_schemas").create({}, partitions=1)
    store(old, "orders-value", 1, record("b"))
    store(old, "other-value", 2, record("c"))
    assert "schema 1 is missing or different" in new.refused("resume", *again)
    new.mirror("resume", *again, "--accept-data-loss")
    new.wait_for_end("_schemas/0", 2)

    # The other logs are promoted later.
    new.mirror("promote", "--log", "_schemas")
    store(old, "later-value", 3, record("d"))
    eventually(lambda: str(new.status()["problems"]), lambda it: "schema 3 of" in it, "a problem")


def two_restores_claim_different_ids(site: Site) -> None:
    old = Cluster(site, bucket := Folder(site.folder))
    register(old, "s", record("a"))
    old.run("backup", "now")
    old.destroy()
    # Earlier restores have claimed all ranges that chance can choose.
    claims = bucket.root / PREFIX / "schema-ids"
    claims.mkdir()
    for start in range(0, 20_000_000, 100_000):
        (claims / str(start)).touch()
    for field, expected in ("b", 20_000_001), ("c", 20_100_001):
        new = Cluster(site, bucket)
        new.run("restore", "--from", old.id)
        equal(register(new, "s", record(field)), expected)

    # An adoption without a claim gives the log back.
    new.run("schema", "release")
    claims.rename(claims.with_suffix(".away"))
    claims.touch()
    assert "must be claimed in the bucket" in new.run_once("schema", "adopt").stderr
    equal(store(new, "other", 7, record("d")), [])


def a_full_disk_wastes_no_claim(site: Site) -> None:
    cluster = ClusterWithDisks(site, Folder(site.folder))
    register(cluster, "s", record("a"))
    cluster.run("schema", "release")
    fill(Log(cluster, "large").create({}, partitions=1))
    # The command repeats its append for some seconds.
    assert "disk" in cluster.run_once("schema", "adopt").stderr
    [claim] = cluster.objects(f"{PREFIX}/schema-ids/")
    cluster.leave_free("pyramid-1", 1 << 30)
    cluster.run("schema", "adopt")
    equal(cluster.objects(f"{PREFIX}/schema-ids/"), [claim])
