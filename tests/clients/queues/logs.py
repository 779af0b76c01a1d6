"""Queues on logs that hide, remove or lose records."""

import os
import shutil
import signal
import time
from datetime import UTC, datetime

from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from scenario.checks import equal, eventually
from scenario.site import Site
from schemas.losses import archive, copy, roll_back
from tiering.cluster import Cluster
from tiering.log import BACKED_UP, TIERED, Log
from tiering.servers.folder import Folder
from tiering.servers.proxy import Call, Forward, Proxy
from tiering.servers.web import Response, send

from .commands import warnings
from .group import Group, produce, values


def only_records_that_exist_are_offered(site: Site) -> None:
    cluster = Cluster(site, None)
    Log(cluster, "jobs").create({}, partitions=1)
    group, address = Group(cluster).create(), {"bootstrap.servers": cluster.bootstrap()}
    producer = Producer({**address, "transactional.id": "t", "compression.type": "zstd"})
    producer.init_transactions(30)
    for name, end in ("no", producer.abort_transaction), ("yes", producer.commit_transaction):
        producer.begin_transaction()
        for number in range(3):
            producer.produce("jobs", f"{name} {number}" + " " * 200)
        producer.flush(30)
        equal(group.take(), [])
        end(30)
    equal([group.work(1)[0]["value"].strip() for _ in "123"], ["yes 0", "yes 1", "yes 2"])
    group.wait_for(waiting=0, expired=0)
    equal(group.take(), [])

    produce(cluster, "jobs", ["delayed", "unread", "kept"])
    [delayed] = group.take(1)
    group.end("release", [delayed], delay_ms=3_600_000)
    admin = AdminClient({**address})
    for deleted in admin.delete_records(
        [TopicPartition("jobs", 0, delayed["offset"] + 2)]
    ).values():
        deleted.result(30)
    equal(values(group.work(1)), ["kept"])
    group.wait_for(expired=2, delayed=0)
    assert "that their logs have removed: 2" in warnings(cluster)

    settings = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0"}
    states, group = (
        Log(cluster, "states").create(settings, partitions=1),
        Group(cluster, log="states"),
    )
    produce(cluster, "states", ["old"], key="k")
    group.end("release", group.take())

    def first_value() -> str:
        produce(cluster, "states", ["new"], key="k")
        states.wake_cleanup()
        return str(states.read()[0]["value"])

    eventually(first_value, lambda it: it == "new", "the compaction")
    equal(set(values(group.take())), {"new"})
    group.wait_for(expired=1)

    # Kafka's default must not skip the first records of a new log with the name, or of a new partition.
    Log(cluster, "again").create({}, partitions=1)
    produce(cluster, "again", "ab")
    group = Group(cluster, "latest", "again").create("--from=latest", "--log=again")
    equal(group.take(), [])
    Log(cluster, "again").delete()
    Log(cluster, "again").create({}, partitions=1)
    cluster.run("log", "alter", "again", "--partitions=2")
    produce(cluster, "again", "c", partition=0)
    produce(cluster, "again", "d", partition=1)
    equal(sorted(values(group.work(2))), ["c", "d"])

    # A record of an open transaction waits again after a change of the isolation.
    group = Group(cluster, "open").create("--from=latest", "--log=jobs")
    cluster.run("group", "alter", "open", "--set=share.isolation.level=read_uncommitted")
    producer.begin_transaction()
    producer.produce("jobs", "open")
    producer.flush(30)
    group.work(1, "release")
    cluster.run("group", "alter", "open", "--unset=share.isolation.level")
    equal(group.take(), [])
    producer.commit_transaction(30)
    equal(values(group.work(1)), ["open"])

    Log(cluster, "memory").create({"pyralog.durability": "memory"}, partitions=1)
    group = Group(cluster, "memory", "memory").create()
    for value in "ef":
        produce(cluster, "memory", value)
        equal(values(group.work(1)), [value])
        cluster.restart()
        group.wait_for(waiting=0, expired=0)
    assert "is in memory" not in warnings(cluster)
    produce(cluster, "memory", ["released", "unread"])
    group.end("release", group.take(1), delay_ms=3_600_000)
    for value in "gh":
        cluster.restart()
        eventually(lambda: warnings(cluster), lambda it: "is in memory" in it, "the warning")
        produce(cluster, "memory", value)
        equal(values(group.work(1)), [value])
        group.wait_for(waiting=0, delayed=0, expired=1)
        assert "is in memory" in warnings(cluster)


def a_queue_goes_on_in_a_tiered_log_and_after_restores(site: Site) -> None:
    old = Cluster(site, store := Folder(site.folder))
    log = Log(old, "jobs").create(TIERED, partitions=1)
    for start in range(0, 500, 50):
        produce(old, "jobs", (f"{number:1000}" for number in range(start, start + 50)))
        if start == 0:
            early = datetime.now(UTC).isoformat()
    log.wait_cold()
    group = Group(old).create("--dead-letters=dead")
    group.work(1, "reject")
    group.end("release", group.take(1, 10_000), delay_ms=3_600_000)
    equal([job["offset"] for job in group.work(198)], list(range(2, 200)))
    group.wait_for(dead=1)
    old.run("backup", "now")
    until = datetime.now(UTC).isoformat()
    log.delete()
    # A look at a restore that ends too early must not lower the state of the group.
    old.run("log", "restore", "jobs", "--until", early)
    group.wait_for(waiting=0, delayed=1)
    old.run("status")
    log.delete()
    # Work in a mistaken log must not replace the state of the group.
    log.create({}, partitions=1)
    group.wait_for(waiting=0, start=0, delayed=0)
    produce(old, "jobs", "m")
    equal(values(group.work(1)), ["m"])
    old.run("group", "reset", "g", "--log=jobs", "--to-earliest")
    log.delete()
    old.run("log", "restore", "jobs", "--until", until)
    group.wait_for(waiting=300, delayed=1, dead=1)
    equal([job["offset"] for job in group.work(100)], list(range(200, 300)))
    Log(old, "memory").create({"pyralog.durability": "memory"}, partitions=1)
    Group(old, "memory", "memory").create("--log=memory")
    produce(old, "memory", ["unread"])
    old.run("backup", "now")
    old.destroy()

    new = Cluster(site, store)
    new.run("restore", "--from", old.id)
    group = Group(new)
    equal(group.counts("waiting", "delayed", "dead"), [200, 1, 1])
    assert "memory/0: the log is in memory" in warnings(new)
    produce(new, "jobs", ["new"])
    new.run("group", "retry", "g")
    equal([job["offset"] for job in group.work(202)], [0, *range(300, 501)])
    equal(group.take(), [])


def new_records_at_lost_offsets_are_offered(site: Site) -> None:
    """The only copy of the log goes back, and the state of the groups does not."""
    cluster = Cluster(site, Folder(site.folder), pyramids=3, tier_interval="1h")
    log = Log(cluster, "jobs").create(BACKED_UP, partitions=1, replication_factor=1)
    groups, host = [Group(cluster, it).create() for it in "ghi"], cluster.pyramids[log.leader()]
    produce(cluster, "jobs", "a")
    equal(groups[2].end("release", groups[2].take(), delay_ms=3_600_000), {"acknowledged": 1})
    host.stop()
    copy(host.data, f"{host.data}.archive")
    cluster.start(host.name)
    produce(cluster, "jobs", "bc")
    for group in groups:
        expected = ["b"] if group is groups[2] else ["a", "b"]
        equal(values(group.work(len(expected))), expected)
        equal(group.end("release", group.take(), delay_ms=3_600_000), {"acknowledged": 1})
    cluster.kill(host.name)
    shutil.rmtree(host.data)
    copy(f"{host.data}.archive", host.data)
    cluster.start_restored(host.name)
    produce(cluster, "jobs", "xyz")
    equal(values(groups[0].take(wait_ms=20_000)), ["x", "y", "z"])
    groups[0].wait_for(delayed=0)
    # No worker of the other groups has come since the loss.
    groups[1].wait_for(waiting=3, delayed=0, start=1)
    cluster.run("backup", "now")
    log.delete()
    cluster.run("log", "restore", "jobs")
    counts = eventually(
        lambda: cluster.get(groups[2].path)["share"]["partitions"][0],
        lambda it: it["waiting"] is not None,
        "the restored log",
    )
    equal([counts["waiting"], counts["delayed"]], [3, 1])
    equal(values(groups[2].take(wait_ms=20_000)), ["x", "y", "z"])


def a_log_without_uploads_is_restored_above_its_epochs(site: Site) -> None:
    """The nodes give new logs the high epochs of a restored and deleted one."""
    old = Cluster(site, store := Folder(site.folder), pyramids=2)
    deleted = Log(old, "deleted").create(BACKED_UP, partitions=2, replication_factor=1)
    old.run("backup", "now")
    for _ in range(2):
        deleted.delete()
        old.run("log", "restore", "deleted")
    deleted.delete()
    names = {"a": {"pyralog.durability": "page-cache"}, "b": {"remote.log.copy.disable": "true"}}
    for name, settings in names.items():
        Log(old, name).create(settings, partitions=1, replication_factor=1)
        produce(old, name, "12")
        Group(old, name, name).create().work(2)
    epochs = {name: Log(old, name).partitions()[0]["epoch"] for name in names}
    assert min(epochs.values()) > 100_000, epochs
    equal({Log(old, name).leader() for name in names}, set(old.pyramids))
    old.run("backup", "now")
    old.destroy()

    new = Cluster(site, store, pyramids=2)
    new.run("restore", "--from", old.id)
    for name in names:
        produce(new, name, "xyz")
        assert Log(new, name).partitions()[0]["epoch"] >= epochs[name] + 50_000, name
        group = Group(new, name, name)
        group.wait_for(waiting=3)
        equal(values(group.work(3)), ["x", "y", "z"])


def a_restore_follows_a_rollback(site: Site) -> None:
    old = Cluster(site, store := Folder(site.folder))
    nodes = [*old.pyramids.values(), old.obelisk]
    Log(old, "jobs").create({}, partitions=1)
    produce(old, "jobs", "abc")
    old.run("backup", "now")
    archive(old, nodes)
    old.run("log", "restore", "jobs", "--as", "forgotten")
    old.run("backup", "now")
    forgotten = Log(old, "forgotten").number
    roll_back(old, nodes)
    old.run("backup", "reset", "--accept-data-loss")
    # This log has a high epoch, and the bucket has another log under its number.
    new_log = Log(old, "new").create({"pyralog.durability": "page-cache"}, partitions=1)
    equal(new_log.number, forgotten)
    # The queue stores an epoch that no record has.
    equal(values(Group(old).create().work(2)), ["a", "b"])
    old.run("backup", "now")
    old.destroy()

    new = Cluster(site, store)
    new.run("restore", "--from", old.id)
    equal(Log(new, "new").read(), [])
    equal(values(Group(new).take(wait_ms=20_000)), ["c"])


def restore_without_later_catalogs(
    site: Site, store: Folder, old: Cluster, earlier: list[str]
) -> Cluster:
    old.run("backup", "now")
    old.destroy()
    for name in set(old.objects(f"{old.prefix}catalogs/")) - set(earlier):
        (store.root / name).unlink()
    new = Cluster(site, store, len(old.pyramids))
    new.run("restore", "--from", old.id, "--newest")
    return new


def a_restore_corrects_a_queue_that_is_newer_than_the_catalog(site: Site) -> None:
    old = Cluster(site, store := Folder(site.folder))
    Log(old, "jobs").create({}, partitions=1)
    produce(old, "jobs", "abc")
    group, pyramids = Group(old).create(), list(old.pyramids.values())
    equal(values(group.work(1)), ["a"])
    old.run("backup", "now")
    # The bucket must get no record that the disks lack, and each start writes to `__groups`.
    for pyramid in pyramids:
        pyramid.stop()
    earlier = old.objects(f"{old.prefix}catalogs/")
    old.start_restored()
    equal(values(group.work(1)), ["b"])
    new = restore_without_later_catalogs(site, store, old, earlier)
    equal(values(Group(new).take(wait_ms=20_000)), ["c"])


def a_restore_forgets_the_queues_of_partitions_that_it_lacks(site: Site) -> None:
    old = Cluster(site, store := Folder(site.folder), pyramids=3)
    log = Log(old, "jobs").create({}, partitions=1)
    produce(old, "jobs", "a")
    group = Group(old).create()
    group.work(1)
    old.run("backup", "now")
    earlier = old.objects(f"{old.prefix}catalogs/")
    old.run("log", "alter", "jobs", "--partitions=2")
    log.wait_in_sync()
    produce(old, "jobs", "bc", partition=1)
    group.work(1)
    group.end("release", group.take(), delay_ms=3_600_000)
    new = restore_without_later_catalogs(site, store, old, earlier)

    equal(len(Log(new, "jobs").partitions()), 1)
    new.run("log", "alter", "jobs", "--partitions=2")
    Log(new, "jobs").wait_in_sync()
    produce(new, "jobs", "xyz", partition=1)
    group = Group(new)
    equal(values(group.take(wait_ms=20_000)), ["x", "y", "z"])
    group.wait_for(waiting=0, delayed=0)


def the_lost_records_in_a_diverged_backup_are_offered(site: Site) -> None:
    old = Cluster(site, store := Folder(site.folder), pyramids=3)
    log = Log(old, "jobs").create(BACKED_UP, partitions=1, replication_factor=1)
    group, host = Group(old).create(), old.pyramids[log.leader()]
    produce(old, "jobs", "a")
    group.work(1)
    archive(old, [host])
    produce(old, "jobs", "bc")
    old.run("backup", "now")
    roll_back(old, [host])
    produce(old, "jobs", "xy")
    equal(values(group.work(2)), ["x", "y"])
    old.wait_for_error("tier-diverged")
    Log(old, "__share_group_state").wait_uploaded()
    old.destroy()

    new = Cluster(site, store)
    new.run("restore", "--from", old.id, "--newest")
    group = Group(new)
    equal((values(Log(new, "jobs").read()), group.counts("waiting")), (["a", "b", "c"], [2]))
    equal(values(group.work(2)), ["b", "c"])
    new.restart()
    equal(group.take(), [])


def a_slow_read_is_no_empty_queue(site: Site) -> None:
    cluster = Cluster(site, store := Proxy(site.folder))
    log = Log(cluster, "jobs").create(TIERED, partitions=1)
    for start in range(0, 500, 50):
        produce(cluster, "jobs", (f"{number:1000}" for number in range(start, start + 50)))
    log.wait_cold()
    cluster.restart()

    def slow(call: Call, forward: Forward) -> Response:
        # This is longer than one attempt of a take waits for its read.
        time.sleep(2.5 if call.matches("GET", f"{log.prefix}objects/") else 0)
        return forward()

    group = Group(cluster)
    cluster.request("PUT", group.path, {"settings": {"share.auto.offset.reset": "earliest"}})
    store.fault = slow
    equal([job["offset"] for job in group.take(1)], [0])


def a_node_that_has_missed_a_restore_takes_no_queue(site: Site) -> None:
    cluster = Cluster(site, Folder(site.folder), pyramids=3)
    log = Log(cluster, "jobs").create(BACKED_UP, partitions=1, replication_factor=1)
    group, host = Group(cluster).create(), cluster.pyramids[log.leader()]
    produce(cluster, "jobs", "abc")
    equal(values(group.work(1)), ["a"])
    Log(cluster, "__share_group_state").wait_in_sync()
    cluster.run("backup", "now")
    cluster.kill(host.name)
    log.delete()
    cluster.run("log", "restore", "jobs")
    equal(values(group.work(1)), ["b"])
    # Without an Obelisk, the node still believes in the deleted log.
    os.kill(cluster.obelisk.pid, signal.SIGSTOP)
    host.spawn()

    def take_there() -> str:
        try:
            return str(send(host.http, "POST", f"{group.path}/take", b'{"log": "jobs"}').body)
        except ConnectionError:
            return ""

    eventually(take_there, lambda it: "records" in it or "deleted" in it, "the old node")
    os.kill(cluster.obelisk.pid, signal.SIGCONT)
    cluster.run("group", "alter", "g", "--attempts=6")
    equal(values(group.take(wait_ms=20_000)), ["c"])


def a_queue_outlasts_a_slow_restore(site: Site) -> None:
    cluster = Cluster(site, store := Folder(site.folder), tier_delete_delay="8s")
    log, group = Log(cluster, "jobs").create(BACKED_UP, partitions=1), Group(cluster).create()
    produce(cluster, "jobs", "ab")
    equal(values(group.work(1)), ["a"])
    cluster.run("backup", "now")
    paths = [store.root / name for name in cluster.objects(f"{log.prefix}objects/")]
    objects = {path: path.read_bytes() for path in paths}
    log.delete()
    for path in paths:
        path.unlink()
    failed = cluster.run_once("log", "restore", "jobs", "--no-verify")
    assert "the cluster keeps trying" in failed.stderr, failed
    # A shard looks every 10 s for queues whose logs have been deleted for 16 s.
    time.sleep(42)
    for path, content in objects.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
    equal(values(group.work(1)), ["b"])


def an_evicted_queue_repeats_no_job(site: Site) -> None:
    cluster = Cluster(site, Folder(site.folder), share_memory="1MiB")
    log = Log(cluster, "jobs").create(BACKED_UP, partitions=1)
    group, later = Group(cluster).create("--scheduled"), int(time.time() * 1_000) + 3_600_000
    produce(cluster, "jobs", "a")
    equal(values(group.work(1)), ["a"])
    produce(cluster, "jobs", range(40_000), headers={"pyralog.deliver.at": str(later)})

    def problem() -> str:
        return str(cluster.get(group.path)["share"]["partitions"][0].get("problem"))

    eventually(lambda: group.take() or problem(), lambda it: "share_memory" in it, "a pause")
    cluster.run("backup", "now")
    log.delete()
    Log(cluster, "other").create({}, partitions=1)
    produce(cluster, "other", range(40_000), headers={"pyralog.deliver.at": str(later)})
    other, node = Group(cluster, log="other"), cluster.pyramids["pyramid-1"]
    eventually(
        lambda: other.take() or node.log.read_text(), lambda it: "forgets its" in it, "the eviction"
    )
    cluster.run("log", "restore", "jobs")
    assert "group reset" in problem(), problem()
    # A problem of another kind must not hide this one.
    Log(cluster, "a").create({"pyralog.durability": "memory"}, partitions=1)
    equal(Group(cluster, log="a").take(), [])
    produce(cluster, "a", ["unread"])
    cluster.restart()
    eventually(
        lambda: warnings(cluster),
        lambda it: "a/0: the log is in memory" in it and "jobs/0: the group does not know" in it,
        "both warnings",
    )
    refusal = cluster.request_once("POST", f"{group.path}/take", {"log": "jobs"})[0]
    assert "group reset" in refusal["error"]["message"], refusal
    assert cluster.run_once("group", "reset", "g", "--log=jobs", "--shift-by=1").returncode == 1
    cluster.run("group", "reset", "g", "--log=jobs", "--partition=0", "--to-latest")
    produce(cluster, "jobs", "b")
    equal(values(group.work(1)), ["b"])
