"""A node that has missed moves of a partition, and leads its circle."""

import subprocess
import time
from typing import Any

from nodes import Node
from scenario.checks import equal, eventually
from scenario.site import Site
from security.wire import error_codes
from tiering.cluster import Cluster
from tiering.log import Log

from .admin_requests import connect


def drop_packets(*matches: str) -> None:
    """Replaces the earlier rules."""
    rules = "".join(f"{match} drop\n" for match in matches)
    chain = f"chain out {{\ntype filter hook output priority 0;\n{rules}}}"
    table = f"table inet cut\ndelete table inet cut\ntable inet cut {{\n{chain}\n}}\n"
    subprocess.run(["nft", "-f", "-"], input=table, text=True, check=True)


def to_links(*nodes: Node) -> str:
    return f"tcp dport {{ {', '.join(node.link.split(':')[1] for node in nodes)} }}"


def assign(log: Log, numbers: list[int], asked: Node) -> None:
    fields = {"topicName": log.name, "Replicas": numbers}
    connection = connect(log.cluster, asked)
    eventually(
        lambda: error_codes(connection.call("AlterPartitionReassignments", 0, fields)),
        set().__eq__,
        "the reassignment",
    )


def controllers(node: Node) -> dict[str, bool]:
    """Whether the node leads each of its circles."""

    def below(actor: Any) -> list[Any]:
        return [actor, *(one for child in actor["children"] for one in below(child))]

    actors = [one for one in below(node.request("/v1/actors")) if one["kind"] == "controller"]
    return {one["path"]: one["details"].get("leads") == "true" for one in actors}


def a_controller_that_missed_moves_does_not_admit_itself(site: Site) -> None:
    """Its copy was removed and added again. A restore would ignore it until the Obelisks know that."""
    cluster = Cluster(site, None, 3)
    copies = cluster.running()
    for group, node in enumerate(copies, 1001):
        node.stop()
        node.command[:0] = ["setpriv", f"--regid={group}", "--clear-groups"]
    cluster.start(*cluster.pyramids)
    log = Log(cluster, "rides").create({})

    def append(value: str) -> None:
        cluster.request("POST", f"{log.path}/records", {"value": value})

    append("first")
    [circle] = controllers(copies[0])

    def controller() -> Node:
        def leaders() -> list[Node]:
            return [node for node in cluster.running() if controllers(node).get(circle)]

        return eventually(leaders, lambda all_: len(all_) == 1, "a controller")[0]

    # The node with the greatest store id is the first candidate in each election.
    outdated = max(copies, key=lambda node: str(node.request("/v1/status")["store"]))
    # Requests go to the first node, which must know where the partition is.
    cluster.pyramids[outdated.name] = cluster.pyramids.pop(outdated.name)
    first, second = (node for node in copies if node is not outdated)
    numbers = [node.number() for node in (first, second, outdated)]
    asked = cluster.pyramids[cluster.add_pyramids(1)[0]]

    outdated_is_cut = f"meta skgid {1001 + copies.index(outdated)} {to_links(cluster.obelisk)}"
    # An open link would still bring it the next change.
    outdated.stop()
    drop_packets(outdated_is_cut)
    cluster.start(outdated.name)
    log.wait_in_sync()
    assign(log, numbers[:2], asked)
    for node in (first, second):
        eventually(lambda: controllers(node), lambda all_: circle not in all_, "the removal")
    append("second")
    # The copies cannot call each other, so the Obelisk dies before the arrival of the second move.
    drop_packets(outdated_is_cut, f"meta skgid 1001-1003 {to_links(*cluster.running())}")
    assign(log, numbers, asked)
    for node in (first, second):
        eventually(lambda: controllers(node), lambda all_: circle in all_, "the second move")
    cluster.obelisk.kill()
    drop_packets()

    def copy() -> tuple[int | None, bool]:
        [one] = [one for one in log.partitions()[0]["replicas"] if one["node"] == outdated.name]
        return one["end"], one["in_sync"]

    eventually(copy, lambda it: it[0] == 2, "the copied records")

    def wins_election() -> bool:
        time.sleep(2)
        if (present := controller()) is not outdated:
            cluster.kill(present.name)
            winner = controller()
            cluster.start(present.name)
            return winner is outdated
        return True

    eventually(wins_election, bool, "the election")
    eventually(lambda: controller() is not outdated or copy()[1], bool, "its resignation")
    equal(copy(), (2, False))
    cluster.obelisk.start()
    eventually(copy, lambda it: it[1], "its admission")
    log.wait_in_sync()
    equal(cluster.sql("SELECT DISTINCT _value FROM rides ORDER BY _value"), ["first", "second"])
