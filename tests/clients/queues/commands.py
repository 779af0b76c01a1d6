"""The commands, the routes and the tables of share groups, on one node."""

import time
from contextlib import ExitStack
from http.client import HTTPConnection
from select import select
from typing import Any

from confluent_kafka import Producer, ShareConsumer
from scenario.checks import equal, eventually
from scenario.site import Site
from tiering.cluster import Cluster, error_of
from tiering.log import Log

from .group import Group, Job, produce, values


def warnings(cluster: Cluster) -> str:
    return "\n".join(cluster.get("/v1/cluster")["warnings"])


def failed_jobs_back_off_die_and_return(site: Site) -> None:
    cluster = Cluster(site, None)
    Log(cluster, "jobs").create({}, partitions=1)
    produce(cluster, "jobs", "abc", key="k", headers={"trace": "7"})
    flags = ["--attempts=3", "--backoff=200ms..300ms", "--dead-letters=jobs.dead"]
    group, other = Group(cluster).create(*flags), Group(cluster, "other").create("--attempts=1")
    equal(values(group.work(1) + group.work(1, "reject")), ["a", "b"])
    times = []
    for attempt in 1, 2, 3:
        [job] = group.take(wait_ms=10_000)
        times.append(time.monotonic())
        equal((job["value"], job["attempt"]), ("c", attempt))
        group.end("release", [job])
    assert times[1] - times[0] >= 0.2 and times[2] - times[1] >= 0.3, times
    group.wait_for(dead=2, dead_letters=2, waiting=0, locked=0, start=3)
    letters = Log(cluster, "jobs.dead").read()
    equal([(it["key"], it["value"]) for it in letters], [("k", "b"), ("k", "c")])
    expected = ["7", "jobs", "0", "2", "g", "3", "the record has used all its attempts"]
    equal([header["value"] for header in letters[1]["headers"]], expected)

    other.work(3, "release")
    assert "share group 'other' has dropped failed records: 3" in warnings(cluster)
    cluster.restart()
    assert "again: 2" in cluster.run("group", "retry", "g")
    equal([(it["value"], it["attempt"]) for it in group.work(2)], [("b", 1), ("c", 1)])
    assert "again: 0" in cluster.run("group", "retry", "g")
    equal(other.take(), [])

    # A lock that is renewed outlasts its time, and another one does not.
    cluster.run("group", "alter", "g", "--lock=2s", "--backoff=0")
    produce(cluster, "jobs", "de")
    kept, lost = group.take()
    query = "SELECT group_name, waiting, locked, oldest_age_ms >= 0 FROM sys.share_partitions"
    equal(cluster.sql(query), ["g,0,2,true", "other,2,0,true"])

    def renew_and_take() -> list[dict[str, object]]:
        equal(group.end("renew", [kept]), {"acknowledged": 1})
        return group.take(wait_ms=200)

    again = eventually(renew_and_take, bool, "the end of a lock")
    equal(values(again), ["e"])
    equal(group.end("accept", [kept, lost])["error"]["code"], "lock-lost")
    equal(group.end("accept", [kept, *again]), {"acknowledged": 2})

    equal(cluster.running()[0].metric('pyralog_share_dropped_total{group="other",log="jobs"}'), 3)
    equal(cluster.sql("SELECT group_name, group_type FROM sys.groups"), ["g,share", "other,share"])
    cluster.run("group", "reset", "g", "--all-logs", "--to-offset=3")
    assert "share group, Empty, waiting 2" in cluster.run("group", "describe", "g")
    equal(values(group.work(2)), ["d", "e"])
    cluster.run("group", "delete", "g")
    equal(values(group.create().work(5)), list("abcde"))


def no_record_is_offered_before_its_time(site: Site) -> None:
    cluster = Cluster(site, None, share_memory="1MiB")
    Log(cluster, "jobs").create({"retention.ms": "86400000"}, partitions=1)
    group = Group(cluster).create("--scheduled", "--dead-letters=dead")
    now_ms = int(time.time() * 1_000)
    times = {"soon": now_ms + 5_000, "seconds": now_ms // 1_000, "late": now_ms + 90_000_000}
    for name, at in times.items():
        produce(cluster, "jobs", [name], headers={"pyralog.deliver.at": str(at)})
    produce(cluster, "jobs", ["now"])
    equal(values(group.work(1)), ["now"])
    group.wait_for(dead_letters=2, dead=1)
    causes = [letter["headers"][-1]["value"] for letter in Log(cluster, "dead").read()]
    assert "milliseconds since 1970" in causes[0] and "retention.ms" in causes[1], causes

    # These records fill the memory. The one that is due still comes.
    produce(cluster, "jobs", range(80_000), headers={"pyralog.deliver.at": str(now_ms + 3_600_000)})
    cluster.kill("pyramid-1")
    cluster.start("pyramid-1")
    equal(values(group.work(1)), ["soon"])
    assert time.time() * 1_000 >= times["soon"]
    eventually(
        lambda: group.take() or warnings(cluster), lambda it: "share_memory" in it, "a pause"
    )
    cluster.restart(share_memory="64MiB")
    produce(cluster, "jobs", ["behind"])
    equal(values(group.work(1)), ["behind"])
    group.wait_for(delayed=80_000, waiting=0)


def bad_requests_change_nothing(site: Site) -> None:
    cluster = Cluster(site, None)
    Log(cluster, "jobs").create({}, partitions=1)
    Log(cluster, "states").create({"cleanup.policy": "compact"})
    Log(cluster, "memory").create({"pyralog.durability": "memory"})
    produce(cluster, "jobs", "a")
    cluster.run("group", "reset", "consumers", "--log=jobs", "--to-earliest")
    group = Group(cluster).create()
    [job] = group.take()
    receipt, dead_log = job["receipt"], "errors.deadletterqueue.topic.name"
    for method, path, body, code in [
        ("POST", "nobody/take", {"log": "jobs"}, "group-not-found"),
        ("POST", "g/take", {"log": "nothing"}, "log-not-found"),
        ("POST", "g/take", {"log": "__share_group_state"}, "setting-invalid"),
        ("POST", "g/take", {"log": "jobs", "max": 0}, "request-invalid"),
        ("POST", "g/accept", {"receipts": [receipt, "1.2"]}, "request-invalid"),
        ("POST", "g/accept", {"receipts": [receipt, receipt]}, "request-invalid"),
        ("POST", "g/accept", {"receipts": [receipt[:-16] + "0"]}, "lock-lost"),
        ("POST", "g/release", {"receipts": [receipt], "delay_ms": 2**63}, "request-invalid"),
        ("PUT", "consumers", {}, "group-exists"),
        ("PUT", "g", {"settings": {"pyralog.scheduled": "true"}}, "group-exists"),
        ("PUT", "new", {"settings": {"share.lock": "1"}}, "setting-invalid"),
        ("PUT", "new", {"settings": {dead_log: "jobs"}, "logs": ["jobs"]}, "setting-invalid"),
        ("PUT", "new", {"logs": ["__share_group_state"]}, "setting-invalid"),
        ("PATCH", "g", {"settings": {dead_log: "memory"}}, "setting-invalid"),
        ("PATCH", "g", {"settings": {dead_log: "jobs"}}, "setting-invalid"),
        ("PATCH", "g", {"settings": {dead_log: "states"}}, "setting-invalid"),
    ]:
        error = error_of(cluster.request_once(method, f"/v1/groups/{path}", body))
        equal((path, body, error.get("code")), (path, body, code))
    equal([it["name"] for it in cluster.get("/v1/groups")["groups"]], ["consumers", "g"])
    equal(group.end("accept", [job]), {"acknowledged": 1})


def dead_records_pause_no_queue(site: Site) -> None:
    cluster = Cluster(site, None, share_memory="1MiB")
    for log in "jobs", "other":
        Log(cluster, log).create({}, partitions=1)
    group = Group(cluster).create("--dead-letters=dead")
    produce(cluster, "jobs", range(20_000))
    group.work(20_000, "reject")
    group.wait_for(dead_letters=20_000)
    [dead] = group.counts("dead")
    assert f"a retry omits {20_000 - dead} dead records" in warnings(cluster)
    other = Group(cluster, "other", "other").create("--backoff=1h")
    for value in "ab":
        produce(cluster, "other", value)
        equal(values(other.work(1, "release")), [value])


def responses_fit_the_limit_of_a_client(site: Site) -> None:
    cluster = Cluster(site, None)
    Log(cluster, "jobs").create({}, partitions=1)
    group, address = Group(cluster).create("--attempts=1"), cluster.bootstrap()
    large, small = ["a" * 400_000, "b" * 400_000, "c" * 400_000], ["d" * 300] * 600
    for jobs, settings in (large, {"compression.type": "gzip"}), (small, {"batch.size": 1}):
        limits = {"linger.ms": 200, "message.max.bytes": 2_000_000, "batch.size": 2_000_000}
        producer = Producer({"bootstrap.servers": address, **limits, **settings})
        for job in jobs:
            producer.produce("jobs", job)
        equal(producer.flush(60), 0)
    equal(values(group.work(1)), large[:1])
    limits = {"fetch.max.bytes": 100_000, "message.max.bytes": 100_000}
    limits["receive.message.max.bytes"] = 110_000
    consumer: Any = ShareConsumer({"bootstrap.servers": address, "group.id": "g", **limits})
    consumer.subscribe(["jobs"])
    offsets: list[int] = []

    def poll() -> int:
        offsets.extend(record.offset() for record in consumer.poll(0.5))
        return len(offsets)

    eventually(poll, lambda it: it >= 602, "all jobs")
    consumer.close()
    equal(offsets, list(range(1, 603)))


def idle_workers_delay_no_acknowledgement(site: Site) -> None:
    cluster = Cluster(site, None)
    Log(cluster, "jobs").create({}, partitions=1)
    group = Group(cluster).create()
    produce(cluster, "jobs", "a")
    jobs = group.take()
    workers = [HTTPConnection(cluster.running()[0].http) for _ in range(257)]
    with ExitStack() as connections:
        for worker in workers:
            connections.callback(worker.close)
            worker.request("POST", f"{group.path}/take", '{"log": "jobs", "wait_ms": 30000}')
        [refused], _, _ = select([worker.sock for worker in workers], [], [], 25)
        equal(refused.recv(12), b"HTTP/1.1 429")
        equal(group.end("accept", jobs), {"acknowledged": 1})
    log, _, *rest = jobs[0]["receipt"].split(".")
    refusal = group.end("accept", [{"receipt": ".".join([log, "1", *rest])}])
    equal(refusal["error"]["code"], "partition-not-found")


def one_request_ends_the_locks_of_many_partitions(site: Site) -> None:
    cluster, partitions = Cluster(site, None, pyramids=3, column_files="false"), 2_000
    Log(cluster, "jobs").create({}, partitions=partitions, replication_factor=1)
    producer = Producer({"bootstrap.servers": cluster.bootstrap()})
    for partition in range(partitions):
        producer.produce("jobs", "a", partition=partition)
    equal(producer.flush(90), 0)
    group = Group(cluster).create("--lock=1h")
    jobs: list[Job] = []
    while (before := len(jobs)) < partitions:
        jobs += eventually(lambda: group.take(partitions - before, 1_000), bool, "a job")
    equal(group.end("accept", jobs), {"acknowledged": partitions})
