"""The shop is upgraded from the third release under load. `.ci/run --full` builds its program."""

import os
import shutil
from dataclasses import replace
from pathlib import Path

from confluent_kafka import Producer
from nodes import TIMEOUT_S, wait_until
from scenario.checks import equal, eventually, note
from scenario.site import Site
from security.cluster import Cluster
from transactions.background import repeating
from transactions.clients import LONG_TIMEOUT_MS, repeat

from .audit import PROTOCOLS, check_shop
from .http_load import WebClient
from .kafka_load import PRICES, Member, Payer, Writer, login, value
from .shop import PARTITIONS, open_shop

EARLIER_LEVEL = 6


def levels(cluster: Cluster) -> set[int]:
    return {cluster.get("/v1/status", node.host)["feature_level"] for node in cluster.pyramids}


def begin_order(cluster: Cluster, number: int) -> Producer:
    own = {"transactional.id": f"slow{number}", "transaction.timeout.ms": LONG_TIMEOUT_MS}
    producer = Producer({**login(cluster), **own})
    repeat(producer.init_transactions)
    producer.begin_transaction()
    for at in range(PARTITIONS):
        producer.produce("orders", value(number), partition=at)
    equal(producer.flush(TIMEOUT_S), 0)
    return producer


def access(cluster: Cluster) -> list[object]:
    return [cluster.get(f"/v1/{name}") for name in ("users", "rules", "quotas")]


def nothing_is_lost(site: Site) -> None:
    earlier = str(Path(os.environ["CARGO_TARGET_DIR"]) / "pyralog-0191cf37")
    cluster = open_shop(replace(site, binary=earlier), tier_interval="1s")
    writer, payer, web = Writer(cluster), Payer(cluster), WebClient(cluster)
    members = [Member(cluster, protocol) for protocol in PROTOCOLS]
    # These two transactions stay open during the whole upgrade.
    committing, aborting = begin_order(cluster, 0), begin_order(cluster, -1)
    first_access = access(cluster)

    def wait_for_progress() -> None:
        events, payments = writer.written + PRICES, payer.committed + 5
        wait_until(lambda: payer.committed >= payments, "new commits")
        wait_until(lambda: all(min(one.ends) >= events for one in members), "new events")

    readers = [lambda: web.look_up(writer), *(member.step for member in members)]
    with repeating(0.2, writer.step, payer.step, web.take_ticket, *readers):
        eventually(
            lambda: [
                one for one in cluster.get("/v1/backup")["partitions"] if one["log"] == "events"
            ],
            lambda partitions: partitions and all(one["local_start"] for one in partitions),
            "events that are only in the bucket",
        )
        for node in cluster.nodes:
            note(f"upgrading the {node.role} at {node.host}")
            node.binary = site.binary
            node.restart()
            wait_for_progress()
        equal(levels(cluster), {EARLIER_LEVEL})
        cluster.binary = site.binary
        cluster.run("node", "raise-level")
        eventually(lambda: levels(cluster), lambda all_: min(all_) > EARLIER_LEVEL, "the new level")
        repeat(committing.commit_transaction)
        repeat(aborting.abort_transaction)
        wait_for_progress()
    for member in members:
        member.close_at(writer.written)
    check_shop(web, writer.written, payer.committed)
    equal(access(cluster), first_access)

    note("all disks are lost")
    cluster.run("backup", "now")
    old = cluster.get("/v1/status")["cluster"]
    for node in cluster.nodes:
        node.kill()
        shutil.rmtree(node.data)
    cluster.start().run("restore", "--from", old)
    # Passwords outlast a restore, but the tokens that were requested with them do not.
    web.renew_token()
    check_shop(web, writer.written, payer.committed)
    equal(access(cluster), first_access)
    successor = Payer(cluster)
    successor.committed = payer.committed
    successor.step()
    check_shop(web, writer.written, successor.committed)
    print(f"{writer.written * PARTITIONS} events and {successor.committed} commits are there once")
