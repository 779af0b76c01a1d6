"""An application moves to the new cluster."""

import json
import threading

from confluent_kafka import Producer
from nodes import TIMEOUT_S
from scenario.checks import equal, eventually
from scenario.site import Site
from tiering import kafka
from tiering.cluster import Cluster
from tiering.log import Log

from .clients import Member, send
from .mirror import Mirror


def committed(cluster: Cluster, group: str) -> list[str]:
    return cluster.sql(f"SELECT committed FROM sys.group_offsets WHERE group_name = '{group}'")


def a_group_neither_skips_nor_repeats(site: Site) -> None:
    old = Cluster(site, None)
    Log(old, "orders").create({}, partitions=4)
    send(old.bootstrap(), "orders", range(100))
    new = Mirror(site, old.bootstrap(), pyramids=3)
    new.mirror("create")
    member = Member(old.bootstrap(), "orders", "shop")
    processed = member.process(30)
    new.wait_for_group("shop", "active")
    processed += member.process(10)
    member.close()
    new.wait_for_group("shop", "ready")
    member = Member(new.bootstrap(), "orders", "shop")
    send(old.bootstrap(), "orders", range(100, 200))
    processed += member.process(100)
    member.close()
    new.wait_for_group("shop", "moved")

    kafka.commit(old, "orders", "shop", 1)
    for offset in [0, 5, 10**9]:
        kafka.commit(old, "orders", "assigned", offset)
        limited = min(offset, len(kafka.kcat(old, "orders")))
        eventually(lambda: committed(new, "assigned"), lambda it: it == [str(limited)], "a copy")
    assert "reset the offset there" in new.wait_for_group("assigned", "copying")
    kafka.commit(new, "orders", "assigned", 7)
    kafka.commit(old, "orders", "assigned", 3)
    equal(new.mirror("promote"), "promoted orders\n")
    equal(committed(new, "assigned"), ["7"])
    send(new.bootstrap(), "orders", range(200, 300))
    processed += Member(new.bootstrap(), "orders", "shop").process(160)
    equal(sorted(processed), list(range(300)))


def new_producers_lose_nothing(site: Site) -> None:
    """Two new clusters give out the same producer ids."""
    old = Cluster(site, None)
    Log(old, "orders").create({})
    send(old.bootstrap(), "orders", range(3))
    new = Mirror(site, old.bootstrap())
    new.mirror("create")
    new.wait_for_end("orders/0", 3)
    old.destroy()
    new.wait_for("orders/0", state="waiting", lag=None)
    assert "add --accept-data-loss" in new.refused("promote")
    assert "last known lag is 0 offsets" in new.mirror("promote", "--accept-data-loss")
    send(new.bootstrap(), "orders", range(3, 6))
    new.kill("pyramid-1")
    new.start("pyramid-1")
    offsets = [0, 1, 2, *range(2**30 + 3, 2**30 + 6)]
    equal([int(line.split()[0]) for line in kafka.kcat(new, "orders")], offsets)
    equal(len(kafka.kcat(new, "orders", "50")), 3)
    equal(new.sql("SELECT count(*), count(_value) FROM orders"), ["6,6"])


def late_records_are_reported_and_not_copied(site: Site) -> None:
    old = Cluster(site, None)
    for name in ["orders", "open", "busy"]:
        Log(old, name).create({})
    send(old.bootstrap(), "orders", range(3))
    new = Mirror(site, old.bootstrap())
    new.mirror("create")
    new.wait_for_end("orders/0", 3)
    unfinished = Producer({**kafka.client_settings(old), "transactional.id": "open"})
    unfinished.init_transactions(TIMEOUT_S)
    unfinished.begin_transaction()
    unfinished.produce("open", "undecided")
    unfinished.flush(TIMEOUT_S)
    messages: dict[str, str] = {}

    def promote(log: str) -> None:
        ended = new.run_once("mirror", "promote", "old", f"--log={log}")
        messages[log] = ended.stdout + ended.stderr

    threads = [threading.Thread(target=promote, args=[log]) for log in ["orders", "open", "busy"]]
    for thread in threads:
        thread.start()
    for thread in threads:
        while thread.is_alive():
            send(old.bootstrap(), "busy", [0])
            thread.join(0.5)
    assert "promoted orders" in messages["orders"], messages
    assert "open transaction" in messages["open"] and "stop its producers" in messages["busy"], (
        messages
    )

    kafka.commit(old, "orders", "slow", 2)
    new.wait_for_group("slow", "ready")
    send(old.bootstrap(), "orders", range(3, 6))
    send(old.bootstrap(), "busy", [1])
    new.assert_equals(old, "busy")
    new.wait_for_group("slow", "blocked")
    eventually(lambda: new.mirror("status"), lambda it: "after its promotion" in it, "a warning")
    equal(len(kafka.kcat(new, "orders")), 3)
    assert "not mirrored any more" in new.refused("resume", "--from-scratch", "--log=orders")


def offsets_of_other_records_are_not_copied(site: Site) -> None:
    old, names = Cluster(site, None), ["reused", "diverged", "kept"]
    for name in [*names, "other"]:
        Log(old, name).create({})
        send(old.bootstrap(), name, range(10))
    kafka.commit(old, "other", "elsewhere", 1)
    kafka.commit(old, "kept", "early", 1)
    new = Mirror(site, old.bootstrap())
    plan = new.mirror("create", f"--logs={','.join(names)}")
    assert "early" in plan and "elsewhere" not in plan, plan
    new.mirror("status", "--wait")
    new.mirror("promote", "--log=reused")
    for cluster, name in [(new, "reused"), (old, "diverged")]:
        Log(cluster, name).delete()
        Log(cluster, name).create({})
        send(cluster.bootstrap(), name, range(10))
    new.wait_for_stop("diverged/0", "mirror-diverged", "created again")
    for name in [*names, "other"]:
        kafka.commit(old, name, "shop", 8 if name == "kept" else 5)
    equal(eventually(lambda: committed(new, "shop"), bool, "the copy"), ["8"])
    kafka.commit(old, "kept", "both", 1)
    kafka.commit(old, "other", "both", 1)
    new.wait_for_group("both", "blocked")


def a_group_that_would_skip_records_is_blocked(site: Site) -> None:
    old = Cluster(site, None)
    for name in ["expired", "kept"]:
        Log(old, name).create({})
        send(old.bootstrap(), name, range(10))
    kafka.commit(old, "expired", "slow", 4)
    kafka.commit(old, "kept", "reset", 4)
    new = Mirror(site, old.bootstrap())
    new.mirror("create")
    new.wait_for_group("slow", "ready")
    new.run("log", "alter", "expired", "--set=retention.ms=1")
    assert "the offsets 4 to 9 of expired/0" in new.wait_for_group("slow", "blocked")
    kafka.commit(old, "expired", "slow", 10)
    new.wait_for_group("slow", "ready")
    kafka.commit(new, "expired", "reset", 10)
    assert "only here" in new.wait_for_group("reset", "blocked")
    new.mirror("pause")
    send(old.bootstrap(), "kept", range(3))
    logs = json.loads(new.mirror("verify", "-ojson"))["logs"]
    equal([(it["equal"], it["removed"], it["not_copied"]) for it in logs], [(0, 10, 0), (10, 0, 3)])
