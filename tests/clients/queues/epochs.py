"""Workers over HTTP while their partitions begin new epochs, with the same leader or another one."""

import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

from expectations.admin_requests import connect
from nodes import Node, wait_until
from scenario.checks import equal, eventually, note
from scenario.site import Site
from tiering.cluster import Cluster
from tiering.log import Log
from tiering.servers.web import send

from .group import Group, Job, produce, values

JOBS = 50_000
EPOCHS = 12
WORKERS_PER_NODE = 3


def post(node: Node, action: str, **body: object) -> Any:
    return json.loads(
        send(node.http, "POST", f"/v1/groups/g/{action}", json.dumps(body).encode()).body
    )


def accept(node: Node, jobs: list[Job]) -> Any:
    return post(node, "accept", receipts=[job["receipt"] for job in jobs])


def no_request_fails_while_the_leader_stays(site: Site) -> None:
    cluster = Cluster(site, None, pyramids=3)
    log = Log(cluster, "jobs").create({}, partitions=1, replication_factor=3)
    produce(cluster, "jobs", range(JOBS))
    group, leader = Group(cluster).create("--lock=1h", "--log=jobs"), log.leader()
    Log(cluster, "__share_group_state").wait_in_sync()
    follower, restarted = (node for node in cluster.running() if node.name != leader)
    stopped = threading.Event()

    def work(node: Node) -> int:
        done = 0
        while not stopped.is_set():
            taken = post(node, "take", log="jobs")
            assert "records" in taken, taken
            equal(accept(node, taken["records"]), {"acknowledged": 1})
            done += 1
        return done

    def take_until_the_stop() -> list[Job]:
        jobs: list[Job] = []
        with suppress(ConnectionError):
            while taken := post(restarted, "take", log="jobs").get("records"):
                jobs += taken
        return jobs

    def connect_if_up(node: Node) -> Any:
        with suppress(ConnectionError):
            return connect(cluster, node)

    def watch_metadata(node: Node) -> None:
        """A share consumer drops its acknowledgements when it hears that there is no leader."""
        connection = wait_until(lambda: connect_if_up(node), "the listener")
        while not stopped.wait(0.01):
            [topic] = connection.call("Metadata", 1, {"Name": "jobs"})["Topics"]
            assert topic["Partitions"][0]["LeaderId"] != -1

    def epoch() -> int:
        return int(eventually(log.partitions, lambda it: it[0]["epoch"], "an epoch")[0]["epoch"])

    with ThreadPoolExecutor(4 * WORKERS_PER_NODE) as pool:
        counts = pool.map(work, [cluster.pyramids[leader], follower] * WORKERS_PER_NODE)
        watchers = [pool.submit(watch_metadata, follower)]
        try:
            # Each change of this setting begins an epoch, as does each replica that leaves or returns.
            for step in range(EPOCHS):
                before = epoch()
                log.alter({"min.insync.replicas": str(3 - step % 2)})
                eventually(epoch, lambda now: now > before, "the next epoch")
            takers = [pool.submit(take_until_the_stop) for _ in range(WORKERS_PER_NODE)]
            eventually(lambda: group.counts("locked")[0], lambda it: it > 20, "the takes")
            restarted.stop()
            held = [job for taker in takers for job in taker.result()]
            watchers.append(pool.submit(watch_metadata, restarted))
            cluster.start(restarted.name)
            log.wait_in_sync()
        finally:
            stopped.set()
        for watcher in watchers:
            watcher.result()
        done = sum(counts)
    note(f"{done} jobs")
    assert done > EPOCHS
    equal(accept(follower, held), {"acknowledged": len(held)})
    done += len(held)
    # A take that its node has given up would leave a lock.
    equal((log.leader(), group.counts("locked", "waiting")), (leader, [0, JOBS - done]))


def a_new_leader_ends_the_locks_and_no_waiting_take(site: Site) -> None:
    cluster = Cluster(site, None, pyramids=3)
    log = Log(cluster, "jobs").create({}, partitions=1, replication_factor=3)
    group = Group(cluster).create("--lock=1h", "--attempts=1", "--log=jobs")
    Log(cluster, "__share_group_state").wait_in_sync()
    produce(cluster, "jobs", "a")
    first, leader = group.take(wait_ms=20_000), log.leader()
    node = next(it for it in cluster.running() if it.name != leader)
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(post, node, "take", log="jobs", wait_ms=30_000)
        # This is longer than a take waits for a leader.
        time.sleep(6)
        cluster.kill(leader)
        # The node may still send the request over its last connection to the old leader.
        assert accept(node, first)["error"]["code"] in ("lock-lost", "timeout")
        taken = waiting.result()
    assert "records" in taken, taken
    equal([(job["value"], job["attempt"]) for job in taken["records"]], [("a", 1)])
    equal(accept(node, first)["error"]["code"], "lock-lost")
    equal(accept(node, taken["records"]), {"acknowledged": 1})


def an_unknown_outcome_outranks_other_errors(site: Site) -> None:
    cluster = Cluster(site, None, pyramids=2)
    log = Log(cluster, "jobs").create({}, partitions=2, replication_factor=1)
    group, jobs = Group(cluster).create("--lock=1h"), []
    for partition, value in enumerate("ab"):
        produce(cluster, "jobs", value, partition=partition)
        jobs += group.take(wait_ms=20_000)
    equal(values(jobs), ["a", "b"])
    node, other = (cluster.pyramids[it["leader"]] for it in log.partitions())
    equal(accept(node, jobs[:1]), {"acknowledged": 1})
    equal(post(node, "renew", receipts=[jobs[1]["receipt"]]), {"acknowledged": 1})

    # The first receipt has lost its lock. The paused node may still execute the second one.
    cluster.pause(other.name)
    response = accept(node, jobs)
    equal((response["error"]["code"], len(response["failed"])), ("timeout", 2))
    cluster.kill(other.name)
    eventually(
        lambda: accept(node, jobs)["error"]["code"], lambda it: it == "unavailable", "a refusal"
    )


def a_retry_of_some_partitions_says_so(site: Site) -> None:
    cluster = Cluster(site, None, pyramids=3)
    log = Log(cluster, "jobs").create({}, partitions=2, replication_factor=1)
    group = Group(cluster).create("--dead-letters=dead")
    for partition in 0, 1:
        produce(cluster, "jobs", "a", partition=partition)
    group.work(2, "reject")
    group.wait_for(dead=2)
    Log(cluster, "__share_group_state").wait_in_sync()
    cluster.kill(log.leader())
    error = post(cluster.running()[0], "retry")["error"]
    equal(error["code"], "timeout")
    assert "offered again: 1" in error["message"], error
