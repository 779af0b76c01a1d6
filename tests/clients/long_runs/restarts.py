"""Each kind of actor in the trees of both roles is killed once, while the shop is in use."""

import json
import random
import re
import time
from collections.abc import Iterator
from typing import Any

from scenario.checks import equal, eventually, note
from scenario.site import Site
from security.cluster import Cluster, HostNode
from transactions.background import repeating

from .audit import PROTOCOLS, check_shop
from .http_load import WebClient
from .kafka_load import Member, Payer, Writer, value
from .shop import PARTITIONS, open_shop

DEFAULT_TIMING = {"raft_election_timeout_ms": "300", "raft_heartbeat_interval_ms": "100"}
NOT_RUNNING = {"starting", "waiting", "down", "stopping", "finished", "quarantined"}
# A machine that is busy with other tests can need this long. The printed times are the figure.
SERVICE_TIMEOUT_S = 20

# The role of the node, the path of the supervisor, and the kind of its child.
Kind = tuple[str, str, str]
Actor = dict[str, Any]


def running_actors(role: str, parent: Actor) -> Iterator[tuple[Kind, Actor]]:
    for actor in parent["children"]:
        name = actor["id"] if actor["role"] == "supervisor" else actor["kind"]
        if actor["state"] not in NOT_RUNNING:
            yield (role, re.sub(r"\d+", "N", parent["path"]), re.sub(r"\d+", "N", name)), actor
        yield from running_actors(role, actor)


def actors_of(cluster: Cluster, node: HostNode) -> list[tuple[Kind, Actor]]:
    return list(running_actors(node.role, json.loads(command(cluster, node, "actors", "-ojson"))))


def command(cluster: Cluster, node: HostNode, *words: str) -> str:
    return cluster.run(*words, f"--server=https://{node.host}:8080")


def kill_one(cluster: Cluster, kind: Kind) -> float | None:
    """Kills an actor of this kind, on any node. Returns when that was, if there was one."""
    for node in random.sample(cluster.nodes, len(cluster.nodes)):
        actors = [actor for other, actor in actors_of(cluster, node) if other == kind]
        if actors:
            path = max(actors, key=lambda actor: int(actor["handled"]))["path"]
            began = time.monotonic()
            ended = cluster.try_run("actors", "restart", path, f"--server=https://{node.host}:8080")
            note(f"{node.host}: {ended.stdout}{ended.stderr}".strip())
            # A connection can end by itself meanwhile.
            if "actor-not-found" not in ended.stderr:
                equal((ended.returncode, ended.stderr), (0, ""))
                return began
    return None


def use_each_service(web: WebClient, writer: Writer, number: int) -> None:
    body = "\n".join(
        json.dumps({"value": value(number), "partition": at}) for at in range(PARTITIONS)
    )
    web.request(web.token, f"/v1/logs/orders/records?partitions={PARTITIONS}", body, f"o{number}")
    writer.step()
    web.look_up(writer)
    web.query(writer)
    web.take_ticket()
    web.count_payments()


def each_kind_heals(site: Site) -> None:
    random.seed(site.seed)
    cluster = open_shop(site, -1, tier_interval="2s", **DEFAULT_TIMING)
    servers = ",".join(f"https://{node.host}:8080" for node in [*cluster.pyramids, cluster.obelisk])
    cluster.run("login", servers, "--cookie-file=cookie")
    writer, payer, web = Writer(cluster), Payer(cluster), WebClient(cluster)
    members = [Member(cluster, protocol) for protocol in PROTOCOLS]
    seconds: dict[Kind, float] = {}
    with repeating(0.2, payer.step, *(member.step for member in members)):
        use_each_service(web, writer, 0)
        eventually(lambda: all(min(one.ends) for one in members), bool, "the first events")
        began = time.monotonic()
        use_each_service(web, writer, 1)
        print(f"without a kill, a use of each service takes {time.monotonic() - began:.2f} s")
        kinds = {kind for node in cluster.nodes for kind, _ in actors_of(cluster, node)}
        for kind in sorted(kinds):
            if killed := kill_one(cluster, kind):
                committed = payer.committed
                use_each_service(web, writer, 2 + len(seconds))
                seconds[kind] = time.monotonic() - killed
                assert seconds[kind] < SERVICE_TIMEOUT_S, (kind, seconds[kind])
                eventually(lambda: payer.committed, committed.__lt__, f"a commit after {kind}")
    for kind in sorted(seconds, key=seconds.__getitem__):
        print(f"{seconds[kind]:5.2f} s", *kind)
    print(f"{len(seconds)} kinds were killed; these had ended by then: {kinds - set(seconds)}")
    assert len(seconds) >= 50, seconds
    for member in members:
        member.close_at(writer.written)
    check_shop(web, writer.written, payer.committed, 2 + len(seconds))
    cluster.run("backup", "now")
