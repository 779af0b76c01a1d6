"""Compaction, tiering and restores keep the outcome of each transaction."""

from dataclasses import replace

from confluent_kafka import Consumer, TopicPartition
from scenario.checks import equal, eventually, note
from scenario.site import Site
from tiering.cluster import Cluster
from tiering.log import BACKED_UP, TIERED, Log
from tiering.servers.folder import Folder
from tiering.servers.proxy import Proxy

from .clients import settings
from .known_log import KnownLog, Outcome, Writer, interleave

COMPACTED = {
    **BACKED_UP,
    "cleanup.policy": "compact",
    "delete.retention.ms": "500",
    "min.cleanable.dirty.ratio": "0.01",
}
VALUE_BYTES = 1000
# These records fill more than a segment.
FILLER = ["filler"] * 70


def compact(log: KnownLog, writer: Writer) -> None:
    """Waits until each key has only its last stable value, and the tombstones have expired."""
    last = {one.key: one for one in log.stable() if one.key != "filler"}
    expected = sorted(one.offset for one in last.values() if one.value)
    allowed = {one.offset for one in log.stable()}

    def offsets() -> list[int]:
        writer.write(*FILLER).commit()
        log.wake_cleanup()
        found = [one["offset"] for one in log.read() if one["key"] != "filler"]
        assert set(expected) <= set(found) <= allowed, (found, expected)
        return found

    log.wait_for_markers()
    eventually(offsets, expected.__eq__, f"compaction to {expected}")
    for key in {one.key for one in log.records} - {"filler"}:
        equal((key, log.value(key)), (key, last[key].value if key in last else None))


def compaction_keeps_committed_values(site: Site) -> None:
    cluster = Cluster(site, None, 3)
    log = KnownLog(cluster, "profiles", VALUE_BYTES).create(COMPACTED)
    first, second = Writer(log, "first"), Writer(log, "second")
    first.write("deleted", "kept").commit()
    first.write("kept")
    note("a replica misses an abort, a tombstone and their compaction")
    cluster.kill(absent := log.leader())
    first.abort()
    interleave(first, second, 20)
    first.delete("deleted").commit()
    compact(log, second)
    cluster.start(absent)
    eventually(log.leader, absent.__eq__, "the return of the first leader")
    compact(log, second)

    note("an open record supersedes nothing")
    second.write("shared", *FILLER, *FILLER)
    first.write("kept").delete("shared")
    second.commit()
    compact(log, second)
    first.abort()
    second.write("plain").commit()
    compact(log, second)


def restore(log: KnownLog, name: str) -> KnownLog:
    log.cluster.run("log", "restore", log.name, "--as", name)
    restored = KnownLog(log.cluster, name)
    restored.records = [replace(one) for one in log.records]
    return restored


def cold_records_keep_their_outcomes(site: Site) -> None:
    cluster = Cluster(site, Folder(site.folder), 3)
    log = KnownLog(cluster, "events", VALUE_BYTES).create(TIERED)
    first, second = Writer(log, "first"), Writer(log, "second")
    interleave(first, second, 40)
    for end in (first.abort, first.commit):
        note("a transaction stays open during uploads and local retention")
        first.write("shared", "slow")
        log.write(*FILLER * 3)
        log.wake_cleanup()
        log.check()
        end()
        log.write(*FILLER * 3)
        log.wait_for_markers()
        log.wait_cold()
        log.check()
    cluster.restart()
    cluster.kill(leader := log.leader())
    log.check()
    cluster.start(leader)
    log.verify()
    restore(log, "restored").check()


def a_restore_keeps_outcomes(site: Site) -> None:
    cluster = Cluster(site, Folder(site.folder), 3)
    log = KnownLog(cluster, "events", VALUE_BYTES).create(BACKED_UP)
    first, second = Writer(log, "first"), Writer(log, "second")
    interleave(first, second, 40)
    note("the backup ends in the middle of a committed transaction, before an open one")
    second.write("shared")
    first.write("shared", "open")
    second.commit()
    log.wait_for_markers()
    log.wait_backup(lambda one: one["uploaded_end"] == first.open[0].offset, "the stable records")
    restored = restore(log, "restored")
    restored.records = [one for one in restored.records if one.outcome != Outcome.OPEN]
    first.commit()
    restored.check()
    first.log = second.log = restored
    interleave(first, second)
    cluster.restart()
    restored.check()
    log.check()


def a_restored_cluster_aborts_open_transactions(site: Site) -> None:
    old = Cluster(site, store := Folder(site.folder))
    log = KnownLog(old, "events").create(BACKED_UP)
    writer = Writer(log, "worker")
    group = Consumer({**settings(old.bootstrap()), "group.id": "readers"}).consumer_group_metadata()
    for offset, key in enumerate(["committed", "open"]):
        writer.write(key).producer.send_offsets_to_transaction(
            [TopicPartition(log.name, 0, offset)], group
        )
        if key == "committed":
            writer.commit()
            old.run("backup", "now")
    Log(old, "__groups").wait_uploaded()
    log.wait_backup(lambda one: one["lag_ms"] > 1_000, "the lag behind the open transaction")
    old.destroy()

    log.cluster = new = Cluster(site, store)
    new.run("restore", "--from", old.id, "--newest")
    states = new.sql("SELECT state FROM sys.transactions")
    assert states in (["PrepareAbort"], ["CompleteAbort"]), states
    equal(new.sql("SELECT committed FROM sys.group_offsets"), ["0"])
    log.records.pop()
    Writer(log, "worker").write("next").commit()
    log.check()


def local_aborts_cost_no_requests(site: Site) -> None:
    """A read gives the key index an aborted batch without records, like one that is cold."""
    proxy, aborts = Proxy(site.folder), 20
    cluster = Cluster(site, proxy, tier_interval="1h")
    log = KnownLog(cluster, "events").create(TIERED)
    writer = Writer(log, "writer")
    writer.write("key").commit()
    cluster.run("backup", "now")
    before = proxy.count("LIST", log.prefix)
    for _ in range(aborts):
        writer.write("key").abort()
        writer.write("key").commit()
        log.wait_for_markers()
        equal(log.value("key"), log.records[-1].value)
    listings = proxy.count("LIST", log.prefix) - before
    assert listings < aborts / 2, listings
