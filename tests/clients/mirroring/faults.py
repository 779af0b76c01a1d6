"""Mirrors under kills, and after the loss of their cluster."""

import random
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from scenario.checks import equal, equal_lines, eventually
from scenario.site import Site
from tiering import kafka
from tiering.cluster import Cluster
from tiering.log import TIERED, Log
from tiering.servers.folder import Folder

from .clients import send
from .mirror import Mirror
from .scripted_broker import Batch, Partition, ScriptedBroker


def kills_change_no_record(records: int, kills: int, site: Site) -> None:
    # A node that fails again and again is left out for up to 64 of these timeouts, and each start waits for that.
    timeout, chance = "300", random.Random(site.seed)
    old = Cluster(site, None, pyramids=3, raft_election_timeout_ms=timeout)
    Log(old, "orders").create({}, partitions=3)
    new = Mirror(site, old.bootstrap(), pyramids=3, raft_election_timeout_ms=timeout)
    new.mirror("create")
    done = [0]

    def paced() -> Iterator[int]:
        """Each kill happens while records arrive."""
        for number in range(records):
            while number > records * (done[0] + 1) // kills:
                time.sleep(0.01)
            if number % (records // kills // 50) == 0:
                time.sleep(0.02)
            yield number

    with ThreadPoolExecutor() as pool:
        sent = pool.submit(send, old.bootstrap(), "orders", paced())
        try:
            for done[0] in range(kills):
                time.sleep(chance.uniform(0.2, 0.8))
                cluster = [old, new][done[0] % 2]
                cluster.kill(name := Log(cluster, "orders").leader() if done[0] else "pyramid-1")
                time.sleep(chance.uniform(0, 1))
                cluster.start(name)
        finally:
            done[0] = kills
        sent.result()
    equal(new.assert_equals(old, "orders"), records)
    equal(new.mirror("verify").split()[-5:], [str(records), *"0000"])


def a_standby_is_tiered_restored_and_promoted(site: Site) -> None:
    old = Cluster(site, None)
    Log(old, "orders").create({})
    Log(old, "_schemas").create({"cleanup.policy": "compact"})
    send(old.bootstrap(), "orders", range(3_000))
    kafka.commit(old, "orders", "shop", 2_500)
    first = Mirror(site, old.bootstrap(), store := Folder(site.folder))
    first.mirror("create", *(f"--set={key}={value}" for key, value in TIERED.items()))
    first.wait_for_end("orders/0", 3_000)
    first.wait_for_group("shop", "ready")
    Log(first, "orders").wait_cold(1_500)
    first.run("backup", "now")
    send(old.bootstrap(), "orders", range(3_000, 3_100))
    first.destroy()

    new = Mirror(site, old.bootstrap(), store)
    new.run("restore", "--from", first.id)
    new.wait_for("orders/0", state="paused")
    [answer] = new.request_once("POST", "/v1/logs/orders/records", {"value": "refused"})
    equal(answer["error"]["code"], "log-mirrored")
    kafka.commit(old, "orders", "shop", 3_050)
    new.mirror("resume")
    equal(new.assert_equals(old, "orders"), 3_100)
    new.wait_for_group("shop", "ready")
    equal(new.mirror("verify").split()[-5:], ["3100", *"0000"])
    expected = kafka.kcat(old, "orders")
    old.destroy()
    new.mirror("promote", "--accept-data-loss")
    send(new.bootstrap(), "orders", [3_100])
    new.run("backup", "now")
    new.run("log", "restore", "orders", "--as=again")
    for log in ["orders", "again"]:
        equal_lines(kafka.kcat(new, log)[:-1], expected)
        equal(new.sql(f"SELECT count(*), max(_offset) FROM {log}"), [f"3101,{3_100 + 2**30}"])
    equal(kafka.consume_in_group(new, "orders", "shop", 1), [3_050])


def a_restore_before_a_promotion_reuses_no_offset(site: Site) -> None:
    broker = ScriptedBroker({"orders": [partition := Partition([Batch(range(5))])]})
    first = Mirror(site, broker.address, store := Folder(site.folder))
    first.restart(tier_interval="1h")
    first.mirror("create", "--groups=")
    first.wait_for_end("orders/0", 5)
    first.run("backup", "now")
    with broker.lock:
        partition.batches.append(Batch(range(5, 9)))
    first.wait_for_end("orders/0", 9)
    first.mirror("promote", "--accept-data-loss")
    Log(first, "later").create({})
    eventually(lambda: first.run("backup", "list"), lambda it: "later" in it, "the catalog")
    first.destroy()

    new = Mirror(site, broker.address, store)
    new.run("restore", "--from", first.id)
    new.wait_for("orders/0", state="paused", end_offset=5)
    new.mirror("resume")
    new.wait_for_end("orders/0", 9)
    newest = Mirror(site, broker.address, store)
    newest.run("restore", "--from", first.id, "--newest")
    eventually(newest.partition_states, lambda states: not states, "the promotion")
    send(newest.bootstrap(), "orders", [0])
    assert int(kafka.kcat(newest, "orders")[-1].split()[0]) > 2**30
