"""Transactions and reads on full disks."""

import shutil
import subprocess
from pathlib import Path

from confluent_kafka import Producer
from nodes import TIMEOUT_S
from scenario.checks import equal, eventually, note
from scenario.site import Site
from tiering.cluster import Cluster, error_of
from tiering.log import BACKED_UP, TIERED, Log
from tiering.servers.folder import Folder

from .clients import settings
from .known_log import KnownLog, Writer

VALUE_BYTES = 500_000
DISK_BYTES = 220 << 20
# Such a record goes to the write-ahead log, and not directly to a segment.
WAL_VALUE_BYTES = 90_000


class ClusterWithDisks(Cluster):
    """Each Pyramid has a file system of its own."""

    def start(self, *names: str) -> None:
        for data in (self.pyramids[name].data for name in names):
            if not data.exists():
                data.mkdir()
                mount(data, DISK_BYTES, "-t", "tmpfs", "none")
        super().start(*names)

    def leave_free(self, name: str, free_bytes: int) -> None:
        data = self.pyramids[name].data
        mount(data, shutil.disk_usage(data).used + free_bytes, "-o", "remount")

    def kill_and_start(self, *names: str) -> None:
        for name in names:
            self.kill(name)
        self.start(*names)


def mount(folder: Path, size: int, *options: str) -> None:
    subprocess.run(["mount", "-o", f"size={size}", *options, folder], check=True)


def append(log: Log, value_bytes: int) -> dict[str, str]:
    """Returns the error."""
    body = {"value": "x" * value_bytes}
    return error_of(log.cluster.request_once("POST", f"{log.path}/records", body))


def fill(log: Log) -> dict[str, str]:
    """Appends ever smaller records until each size is refused. Returns the last error."""
    for value_bytes in [VALUE_BYTES, WAL_VALUE_BYTES, 1]:
        errors = (append(log, value_bytes) for _ in range(5_000))
        error = next(one for one in errors if one.get("code") == "disk-full")
        note(f"{value_bytes} bytes: {error['message']}")
    return error


def the_end_of_a_transaction_frees_the_disks(has_full_leader: bool, site: Site) -> None:
    """The space needs an upload, and the upload needs the marker."""
    cluster = ClusterWithDisks(site, Folder(site.folder), 3)
    log = KnownLog(cluster, "events").create({**TIERED, "segment.bytes": str(4 << 20)})
    log.write("old")
    committer, aborter = (Writer(log, name).write(name) for name in ["committed", "aborted"])
    if not has_full_leader:
        cluster.leave_free(log.leader(), 1 << 30)
    error = fill(log)
    if not has_full_leader:
        assert "another copy" in error["message"], error
        status = cluster.run("status", exit_codes=(0, 1))
        assert "refuses new records, because the disk of" in status, status
    end = log.partitions()[0]["high"]

    cluster.kill_and_start(*cluster.pyramids)
    keys = "SELECT _key FROM events WHERE _offset < 3 ORDER BY _offset"
    equal(cluster.sql(keys), ["old"])
    assert log.partitions()[0]["high"] >= end
    fill(log)
    committer.commit()
    aborter.abort()

    def append_after_cleanup() -> dict[str, str]:
        log.wake_cleanup()
        return append(log, VALUE_BYTES)

    eventually(append_after_cleanup, lambda error: not error, "an append")
    equal(cluster.sql(keys), ["old", "committed"])


def writes_resume_when_enough_disks_have_room(site: Site) -> None:
    cluster = ClusterWithDisks(site, None, 3)
    log = Log(cluster, "events").create({})
    for name in cluster.pyramids:
        cluster.leave_free(name, 0)
    fill(log)
    leader = log.leader()
    for name in [leader, next(name for name in cluster.pyramids if name != leader)]:
        cluster.leave_free(name, 1 << 30)
    eventually(lambda: append(log, VALUE_BYTES), lambda error: not error, "an append")


def a_restarted_leader_does_not_wait_for_a_full_follower(site: Site) -> None:
    """The leader has more records than the reserve of the follower takes."""
    cluster = ClusterWithDisks(site, None, 3, raft_election_timeout_ms="8000")
    log = KnownLog(cluster, "events").create({"min.insync.replicas": "3"})
    log.write("old")
    leader = log.leader()
    follower = next(name for name in cluster.pyramids if name != leader)
    own = {"acks": 1, "linger.ms": 0}
    producer = Producer({**settings(cluster.pyramids[leader].kafka), **own})
    producer.list_topics(log.name, TIMEOUT_S)
    cluster.pause(follower)
    cluster.leave_free(follower, 0)
    for _ in range(80):
        producer.produce(log.name, "x" * 900_000)
    equal(producer.flush(TIMEOUT_S), 0)
    cluster.resume(follower)
    cluster.kill_and_start(leader)
    equal(cluster.sql("SELECT _key FROM events WHERE _offset = 0"), ["old"])
    (shown,) = cluster.sql("SELECT count(*) FROM events")
    assert int(shown) < 81, "the follower has all records"
    cluster.leave_free(follower, 1 << 30)
    eventually(lambda: cluster.sql("SELECT count(*) FROM events"), ["81"].__eq__, "all records")


def retention_frees_a_full_disk(site: Site) -> None:
    """An open transaction stops retention, but not on a full disk."""
    disk = site.folder / "disk"
    disk.mkdir()
    mount(disk, 500 << 20, "-t", "tmpfs", "none")
    cluster = Cluster(Site(site.binary, disk), None)
    log = KnownLog(cluster, "events", VALUE_BYTES).create(BACKED_UP)
    log.write("old")
    writer = Writer(log, "slow").write("open")
    log.write("later", "later", "later")
    log.alter({"retention.bytes": "1"})

    def start() -> int:
        log.wake_cleanup()
        return int(log.partitions()[0]["start"])

    equal(eventually(start, bool, "retention"), writer.open[0].offset)

    note("the disk fills up")
    errors = filter(None, (append(log, VALUE_BYTES) for _ in range(1_100)))
    equal(next(errors)["code"], "disk-full")
    eventually(start, writer.open[0].offset.__lt__, "retention on the full disk")
    writer.abort()
    writer.write("next").commit()
    log.wait_for_markers()


def the_expiry_of_all_records_frees_a_full_disk(site: Site) -> None:
    """The active segment has expired too, and there is no room to seal it."""
    cluster = ClusterWithDisks(site, None)
    log = Log(cluster, "events").create({"segment.bytes": str(4 << 20)})
    cluster.leave_free(log.leader(), 60 << 20)
    errors = filter(None, (append(log, WAL_VALUE_BYTES) for _ in range(5_000)))
    equal(next(errors)["code"], "disk-full")
    eventually(lambda: cluster.run("status"), lambda it: "pyramid-1 is full" in it, "a warning")
    log.alter({"retention.ms": "1"})
    eventually(lambda: log.partitions()[0]["start"], bool, "retention")
    eventually(lambda: append(log, WAL_VALUE_BYTES), lambda error: not error, "room")
