"""Restores of single logs: to a point in time, and after compaction."""

import time
from datetime import datetime, timezone

from nodes import wait_until
from scenario.checks import equal, equal_lines, eventually, note
from scenario.site import Site

from .. import kafka
from ..cluster import Cluster
from ..known_log import KnownLog
from ..log import BACKED_UP, TIERED
from ..servers.folder import Folder
from ..servers.gcs import Gcs
from ..servers.proxy import Proxy, down, healthy

COMPACTED = {
    **BACKED_UP,
    "cleanup.policy": "compact",
    "delete.retention.ms": "3000",
    "min.cleanable.dirty.ratio": "0.01",
}


def next_second(cluster: Cluster) -> str:
    """A time that lies after all earlier appends, and before all later ones.

    That holds by both clocks, because a batch gets no Scarab ids while the disk is slow.
    """

    def clocks_s() -> list[float]:
        return [
            time.time(),
            cluster.request("POST", "/v1/timestamps/unique", {})[0]["unix_ms"] / 1e3,
        ]

    second = int(max(clocks_s()) + 1.2)
    wait_until(lambda: min(clocks_s()) > second + 0.2, "the next second", 0.1)
    return datetime.fromtimestamp(second, timezone.utc).strftime("%Y-%m-%d %H:%M:%S")


def until(site: Site) -> None:
    """Only `backup now` uploads, so the first time lies inside an object.

    All timestamps lie before the times, so a batch without Scarab ids would be restored too early.
    """
    cluster = Cluster(site, Gcs(site.folder), tier_interval="1h")
    for name, settings in [("tiered", TIERED), ("plain", BACKED_UP)]:
        log = KnownLog(cluster, name, age_ms=3_600_000).create(settings)
        log.write(200)
        cluster.run("backup", "now")
        log.write(100)
        expected = {next_second(cluster): log.expect_as(f"{name}-inside-object")}
        log.write(100)
        cluster.run("backup", "now")
        expected[next_second(cluster)] = log.expect_as(f"{name}-before-deletion")
        log.delete_before(350)
        log.write(100)
        cluster.run("backup", "now")
        expected[next_second(cluster)] = log.expect_as(f"{name}-after-deletion")
        equal(cluster.sql(f"SELECT _offset FROM {name} WHERE _scarab_id IS NULL"), [])
        for moment, restored in expected.items():
            note(f"restoring {restored.name} until {moment}")
            log.restore_as(restored.name, "--until", moment)
            restored.write(10)
            restored.check()
        log.check()


def deleted_key(site: Site) -> None:
    """Compaction removes a tombstone that the bucket never got.

    All other keys differ, so the size of the backup is no reason to upload the log again.
    """
    proxy = Proxy(site.folder)
    cluster = Cluster(site, proxy, 3)
    log = KnownLog(cluster, "profiles").create(COMPACTED)
    log.write(200)
    log.wait_uploaded()
    proxy.fault = down
    tombstone = kafka.Record("key-7", None, log.records[-1].timestamp_ms)
    kafka.produce(cluster, log.name, [tombstone])
    log.records.append(tombstone)

    def versions_after_more_records() -> list[str]:
        log.write(70)
        log.wake_cleanup()
        return cluster.sql(f"SELECT _offset FROM profiles WHERE _key = '{tombstone.key}'")

    eventually(versions_after_more_records, lambda left: not left, "compaction on the leader")
    log.wait_in_sync()
    cluster.kill(killed := log.leader())
    log.leader()
    eventually(versions_after_more_records, lambda left: not left, "compaction on the next leader")
    proxy.fault = healthy
    log.wait_uploaded()
    cluster.start(killed)
    restored = log.restore_as("restored")
    equal(restored.value(tombstone.key), None)
    expected = [line for line in log.lines(0) if line.split()[2] != tombstone.key]
    equal_lines(kafka.kcat(cluster, restored.name), expected)


def a_reused_name_keeps_its_epochs(site: Site) -> None:
    """Clients ignore a leader whose epoch is below the last one that they saw for its name."""
    cluster = Cluster(site, Folder(site.folder))
    first = last = KnownLog(cluster, "rides").create({})
    for name in ["second", "third"]:
        last.write(1)
        cluster.run("backup", "now")
        last = last.restore_as(name)
    last.write(1)
    epoch = last.partitions()[0]["epoch"]
    last.delete()
    again = first.restore_as(last.name)
    again.write(1)
    assert again.partitions()[0]["epoch"] > epoch, (again.partitions(), epoch)
