"""The cluster goes on without a command, and keeps what an operator has chosen."""

import os
import re
import statistics
import subprocess
import time
from typing import Any

from nodes import TIMEOUT_S
from scenario.checks import equal, eventually, note
from scenario.site import Site
from security.wire import error_codes
from tiering import kafka
from tiering.cluster import Cluster
from tiering.known_log import KnownLog
from tiering.log import Log
from transactions.clients import transactional_producer

from .admin_requests import connect


def nodes_of(log: Log) -> list[str]:
    """The nodes of the first partition."""
    return [one["node"] for one in log.partitions()[0]["replicas"]]


def wait_for_status(cluster: Cluster, text: str) -> None:
    eventually(lambda: cluster.run_once("status").stdout, lambda it: text in it, text)


def a_drain_outlives_its_receiver(site: Site) -> None:
    cluster = Cluster(site, None)
    log = Log(cluster, "single").create({})
    record = kafka.Record("key", os.urandom(100_000).hex(), int(time.time() * 1e3))
    kafka.produce(cluster, log.name, [record] * 200)
    others = set(cluster.add_pyramids(2))
    cluster.run("cluster", "set", "copy_rate=1MB", "repair_after=3s")
    cluster.run("node", "drain", "pyramid-1")
    [receiver] = eventually(lambda: others & set(nodes_of(log)), bool, "the move")

    def has_begun(partitions: list[Any]) -> bool:
        return all((one["end"] or 0) >= 15 for one in partitions[0]["replicas"])

    eventually(log.partitions, has_begun, "the first copied records")
    cluster.kill(receiver)
    kafka.produce(cluster, log.name, [record])
    cluster.run("cluster", "set", "copy_rate=100MB")
    wait_for_status(cluster, "node pyramid-1 is drained")
    equal(nodes_of(log), list(others - {receiver}))
    equal(cluster.sql("SELECT count(*) FROM single"), ["201"])


def move_to(log: Log, node: str) -> None:
    fields = {"topicName": log.name, "Replicas": [log.cluster.pyramids[node].number()]}
    equal(error_codes(connect(log.cluster).call("AlterPartitionReassignments", 0, fields)), set())


def moving_copy(site: Site) -> tuple[Log, str]:
    """A log of 100 records, and the node that has just got the first one."""
    cluster = Cluster(site, None)
    log = Log(cluster, "single").create({})
    record = kafka.Record("key", os.urandom(100_000).hex(), int(time.time() * 1e3))
    kafka.produce(cluster, log.name, [record] * 100)
    receiver, _ = cluster.add_pyramids(2)
    cluster.run("cluster", "set", "copy_rate=1MB")
    move_to(log, receiver)
    eventually(
        lambda: [one["end"] for one in log.partitions()[0]["replicas"] if one["node"] == receiver],
        any,
        "the first copied record",
    )
    return log, receiver


def a_reassigned_copy_outlives_its_receiver(site: Site) -> None:
    log, receiver = moving_copy(site)
    cluster = log.cluster
    cluster.kill(receiver)
    kafka.produce(cluster, log.name, [kafka.Record("key", "last", int(time.time() * 1e3))])
    cluster.run("log", "alter", log.name, "--cancel-moves")
    eventually(lambda: nodes_of(log), lambda it: it == ["pyramid-1"], "the end of the move")
    equal(cluster.sql("SELECT count(*) FROM single"), ["101"])


def balancing_keeps_a_reassignment(site: Site) -> None:
    cluster = Cluster(site, None, 3)
    chosen, control = (Log(cluster, name).create({}, partitions=3) for name in "ab")

    def reassign(log: Log) -> None:
        fields = {
            "topicName": log.name,
            "Partitions": [{"PartitionIndex": at} for at in range(3)],
            "Replicas": [node.number() for node in cluster.running()],
        }
        equal(error_codes(connect(cluster).call("AlterPartitionReassignments", 0, fields)), set())

    def first_nodes(log: Log) -> set[str]:
        return {one["replicas"][0]["node"] for one in log.partitions()}

    def wait_balanced(log: Log) -> None:
        eventually(lambda: first_nodes(log), lambda it: len(it) == 3, f"the balance of {log.name}")

    reassign(control)
    # A short repair_after makes the rounds of the planner frequent.
    cluster.run("cluster", "set", "auto_balance=on", "repair_after=8s")
    reassign(chosen)
    wait_balanced(control)
    equal(first_nodes(chosen), {"pyramid-1"})
    wait_for_status(cluster, "balancing skips 3 partitions")
    for value in ["off", "on"]:
        cluster.run("cluster", "set", f"auto_balance={value}")
    wait_balanced(chosen)


def an_idle_cluster_notices_a_silent_node(site: Site) -> None:
    """With slow heartbeats, a failover takes about 2.5 s."""
    cluster = Cluster(site, None, 5, raft_election_timeout_ms="300")
    log, times = Log(cluster, "orders").create({}), []
    for _ in range(3):
        leader = log.leader()
        others = [cluster.pyramids[name] for name in nodes_of(log) if name != leader]
        # A list of the nodes would wait for the paused one.
        numbers = [node.number() for node in others]
        time.sleep(12)
        cluster.pause(leader)
        began, connection = time.monotonic(), connect(cluster, others[0])
        eventually(
            lambda: connection.call("Metadata", 1, {"Name": log.name})["Topics"][0]["Partitions"],
            lambda it: it[0]["LeaderId"] in numbers,
            "the next leader",
        )
        times.append(time.monotonic() - began)
        cluster.resume(leader)
        log.wait_in_sync()
    note(f"the failovers took {times} s")
    assert statistics.median(times) < 1.5, times


def a_new_planner_continues_the_wait_for_a_repair(site: Site) -> None:
    cluster = Cluster(site, None, 3)
    Log(cluster, "orders").create({})

    def planner() -> Any:
        return cluster.get("/v1/cluster/planner")

    first = eventually(lambda: planner().get("node"), bool, "a planner")
    lost, last = (name for name in cluster.pyramids if name != first)
    cluster.kill(lost)
    time.sleep(15)
    cluster.kill(first)
    eventually(lambda: planner().get("node"), lambda it: it == last, "the next planner")
    # A planner that began again would count the same time for both nodes.
    eventually(
        lambda: set(re.findall("has not answered for ([^;,]+)", str(planner()))),
        lambda times: len(times) == 2,
        "the earlier silence",
    )


def a_dead_giver_is_not_replaced(site: Site) -> None:
    log, _ = moving_copy(site)
    log.cluster.kill("pyramid-1")
    refused = log.cluster.run_once("node", "replace", "pyramid-1", "--with=pyramid-3")
    assert refused.returncode and "still being copied" in refused.stdout + refused.stderr, refused


def a_restored_giver_is_not_called_in_sync(site: Site) -> None:
    cluster = moving_copy(site)[0].cluster
    cluster.kill("pyramid-1")
    cluster.start_restored("pyramid-1")
    row = eventually(
        lambda: re.findall("single/0.*", cluster.run("node", "recover", "pyramid-1")),
        bool,
        "the plan of the recovery",
    )
    assert "not known" in row[0], row


def a_move_to_a_restored_node_keeps_a_transaction(site: Site) -> None:
    """Another log on that node has skipped epochs."""
    cluster = Cluster(site, None, 2)
    logs = [Log(cluster, name).create({}, replication_factor=1) for name in "ab"]
    giver, receiver = (log.leader() for log in logs)
    assert giver != receiver
    cluster.pyramids[receiver].stop()
    cluster.start_restored(receiver)
    producer = transactional_producer(cluster.bootstrap(), "payer")
    producer.begin_transaction()
    producer.produce("a", b"before")
    equal(producer.flush(TIMEOUT_S), 0)
    move_to(logs[0], receiver)
    eventually(lambda: nodes_of(logs[0]), lambda it: it == [receiver], "the end of the move")
    producer.produce("a", b"after")
    producer.commit_transaction(TIMEOUT_S)
    eventually(lambda: cluster.sql("SELECT count(*) FROM a"), ["2"].__eq__, "the commit")


def status_names_the_end_of_a_move_that_never_began(site: Site) -> None:
    """With two Pyramids there is no witness. The receiver dies before its circle forms."""
    cluster = Cluster(site, None)
    log = KnownLog(cluster, "single").create({})
    [receiver] = cluster.add_pyramids(1)
    move_to(log, receiver)
    cluster.kill(receiver)
    wait_for_status(cluster, "single; start it, or see `pyralog node recover pyramid-1`")
    log.write(5)
    cluster.run("node", "recover", "pyramid-1", "--accept-data-loss")
    log.write(5)
    equal(nodes_of(log), ["pyramid-1"])
    log.check_from(0)


def a_copy_that_missed_a_move_rejoins_without_obelisks(site: Site) -> None:
    cluster = Cluster(site, None, 3)
    log = Log(cluster, "rides").create({})
    spread = Log(cluster, "spread").create({}, partitions=3, replication_factor=1)
    on_third = [one["leader"] for one in spread.partitions()].index("pyramid-3")
    record = kafka.Record("key", "value", int(time.time() * 1e3))
    kafka.produce(cluster, log.name, [record])
    [receiver] = cluster.add_pyramids(1)
    cluster.pyramids[receiver].stop()
    cluster.pyramids[receiver].command[:0] = ["setpriv", "--regid=1004", "--clear-groups"]
    cluster.start(receiver)
    cluster.kill("pyramid-3")
    kafka.produce(cluster, log.name, [record])
    # The receiver must not hear of the move before it dies.
    rule = f"meta skgid 1004 tcp dport {cluster.obelisk.link.split(':')[1]} drop"
    table = (
        f"table inet cut {{\nchain out {{\ntype filter hook output priority 0;\n{rule}\n}}\n}}\n"
    )
    subprocess.run(["nft", "-f", "-"], input=table, text=True, check=True)
    cluster.request_once("PATCH", log.path, {"replication_factor": 4})
    cluster.kill(receiver)
    eventually(lambda: nodes_of(log), lambda nodes: receiver in nodes, "the move")
    cluster.request("PATCH", log.path, {"cancel_moves": True})
    eventually(lambda: nodes_of(log), lambda nodes: receiver not in nodes, "its cancellation")
    kafka.produce(cluster, log.name, [record])
    cluster.obelisk.kill()
    cluster.start("pyramid-3")
    log.wait_in_sync()
    # The first node knows more changes than the leader to which it passes these requests.
    cluster.request("POST", f"{spread.path}/records", {"value": "third", "partition": on_third})
    equal(cluster.sql("SELECT _value FROM spread"), ["third"])
    cluster.kill("pyramid-2")
    # A new idempotent producer would need an Obelisk for its id.
    cluster.request("POST", f"{log.path}/records", {"value": "last"})
    equal(cluster.sql("SELECT DISTINCT _value FROM rides WHERE _offset >= 3"), ["last"])
