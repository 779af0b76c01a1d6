"""Pyramids that start from archives of their data directories."""

import re
import shutil
import time
from concurrent.futures import ThreadPoolExecutor

from scenario.checks import equal, eventually, note
from scenario.site import Site

from ..cluster import SETTINGS, Cluster, restored
from ..known_log import KnownLog
from .positions import Shop


def the_longest_archive_outlasts_a_restart(site: Site) -> None:
    """Its node restarts without the flag, before the new node of a move is restored."""
    cluster = Cluster(site, None, 2)
    log = KnownLog(cluster, "rides").create({}, replication_factor=2)
    log.write(20)
    longest, older = cluster.running()
    older.stop()
    archive = shutil.copytree(older.data, cluster.folder / "archive")
    cluster.start(older.name)
    log.wait_in_sync()
    log.write(30)
    # The first of them becomes the witness of the two copies.
    witness, late = cluster.add_pyramids(1) + cluster.add_pyramids(1)
    cluster.request("PATCH", log.path, {"replication_factor": 4})
    for name in cluster.pyramids:
        cluster.kill(name)
    shutil.rmtree(older.data)
    shutil.move(archive, older.data)
    cluster.start_restored(longest.name, older.name, witness)
    longest.stop()
    with restored(cluster.pyramids[late]):
        cluster.start(longest.name, late)
    log.wait_in_sync()
    log.check_from(0)


def moves_continue(site: Site) -> None:
    """One partition is being copied. The others have just begun to move."""
    cluster = Cluster(site, None, 3)
    cluster.run("cluster", "set", "copy_rate=1MB")
    copies = {"copying": (2, 3), "growing": (2, 3), "shrinking": (3, 2), "single": (3, 1)}
    logs = {
        name: KnownLog(cluster, name).create({}, replication_factor=before)
        for name, (before, _) in copies.items()
    }
    for name, log in logs.items():
        log.write(12_000 if name == "copying" else 20)

    def move(name: str) -> None:
        cluster.request("PATCH", logs[name].path, {"replication_factor": copies[name][1]})

    move("copying")
    eventually(
        lambda: logs["copying"].partitions()[0]["replicas"],
        lambda replicas: len(replicas) == 3 and all(one["end"] for one in replicas),
        "the first records of the new copy",
    )
    with ThreadPoolExecutor() as pool:
        list(pool.map(move, ["growing", "shrinking", "single"]))
    for name in cluster.pyramids:
        cluster.kill(name)
    cluster.start_restored()
    cluster.run("cluster", "set", "copy_rate=100MB")
    note(cluster.run_once("status").stdout)
    for name, log in logs.items():
        eventually(
            lambda: [one["in_sync"] for one in log.partitions()[0]["replicas"]],
            ([True] * copies[name][1]).__eq__,
            f"the move of {name}",
        )
        log.write(1)
        log.check_from(0)


def affected_actors_are_listed(site: Site) -> None:
    shop = Shop(cluster := Cluster(site, None))
    shop.open({})
    shop.pay("ab")
    shop.expect("a1 b2")
    affected = "SELECT key FROM sys.durable_actors WHERE lost_from IS NOT NULL"
    [node] = cluster.running()
    node.stop()
    archive = shutil.copytree(node.data, cluster.folder / "archive")
    cluster.start(node.name)
    shop.pay("c")
    shop.expect("a1 b2 c3")
    equal(cluster.sql(affected), [])
    [lost] = cluster.sql("SELECT changed FROM sys.durable_actors")
    node.stop()
    shutil.rmtree(node.data)
    shutil.move(archive, node.data)
    cluster.start_restored()
    shop.pay("d")
    shop.expect("a1 b2 d3")
    assert re.search(r"does so again.*book/payments/0 offset=2", node.log.read_text())
    node.stop()
    cluster.start_restored()
    shop.pay("e")
    shop.expect("a1 b2 d3 e4")
    times = f"'{lost}' BETWEEN lost_from AND lost_until AND lost_from > now() - INTERVAL '1 hour'"
    equal(cluster.sql(f"{affected} AND {times}"), ["shop"])


def a_new_copy_waits_for_the_obelisks(site: Site) -> None:
    """A restore ignores the new copy until they know of it, so it must not take over."""
    # The Obelisk must die before the first epoch of the move, which waits for half of this time.
    cluster = Cluster(site, None, raft_election_timeout_ms="6000")
    log = KnownLog(cluster, "rides").create({})
    log.write(20)
    cluster.add_pyramids(2)
    cluster.request("PATCH", log.path, {"replication_factor": 3})
    cluster.obelisk.kill()

    def of_copies(field: str) -> list[object]:
        return [one[field] for one in log.partitions()[0]["replicas"]]

    eventually(lambda: of_copies("end"), ([20] * 3).__eq__, "the copied records")
    # A copy asks to join after 3 s.
    time.sleep(8)
    equal(of_copies("in_sync").count(True), 1)
    for name in cluster.pyramids:
        cluster.kill(name)
    cluster.obelisk.start()
    cluster.settings.update(SETTINGS)
    cluster.start_restored()
    log.wait_in_sync()
    log.write(1)
    log.check_from(0)


def a_replacement_needs_a_recovery(site: Site) -> None:
    """The lost node and its replacement are both restored. Either could have the last records."""
    cluster = Cluster(site, None, 3, raft_election_timeout_ms="6000")
    log = KnownLog(cluster, "rides").create({})
    log.write(20)
    cluster.add_pyramids(1)
    cluster.kill("pyramid-2")
    cluster.run("node", "replace", "pyramid-2", "--with=pyramid-4")
    for name in cluster.pyramids:
        cluster.kill(name)
    cluster.settings.update(SETTINGS)
    cluster.start_restored()
    eventually(
        lambda: cluster.run_once("status").stdout,
        lambda it: "choose the longest copy" in it,
        "the remedy",
    )
    assert "rides/0" in cluster.run("node", "recover", "pyramid-1", "--accept-data-loss")
    log.write(1)
    log.check_from(0)
