"""A busy shop loses all disks at a random moment. Each restore point is a state that existed."""

import itertools
import random
import time
from contextlib import closing
from datetime import UTC, datetime

from confluent_kafka import Consumer, TopicPartition
from scenario.checks import equal, eventually, note
from scenario.cluster import Cluster
from scenario.log import BACKED_UP, TIERED, Log
from scenario.site import Site
from tiering.servers.s3 import Minio

from .background import repeating
from .clients import idempotent_producer, repeat, settings, transactional_producer

TIMEOUT_S = 30
POINTS = 4
COMPACTED = {
    **BACKED_UP,
    "cleanup.policy": "compact",
    "delete.retention.ms": "500",
    "min.cleanable.dirty.ratio": "0.01",
}
# Each order moves one cent between two accounts, by two messages and a timer.
PROGRAM = """
(defactor account [balance] :durable true
  (init [] 0)
  (receive
    [:pay order] -> (do (send-after 200 (actor :account "shop") [:get order]) (recur (- balance 1)))
    [:get order] -> (do (append-record :receipts {:value order}) (recur (+ balance 1)))))

(deftrigger bill :on :orders [record]
  (append-record :invoices {:value (:value record)})
  (send (actor :account (:key record)) [:pay (:value record)]))
"""


class Worker:
    """Copies orders to `output`. Without transactions, it commits after it has produced."""

    def __init__(self, cluster: Cluster, output: str, has_transactions: bool) -> None:
        servers = cluster.bootstrap()
        self.output, self.has_transactions = output, has_transactions
        self.producer = (
            transactional_producer(servers, output)
            if has_transactions
            else idempotent_producer(servers)
        )
        own = {"group.id": output, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
        self.consumer = Consumer({**settings(servers), **own})
        self.consumer.assign([TopicPartition("orders", 0)])
        for log in [output, "last"]:
            self.producer.list_topics(log, TIMEOUT_S)

    def step(self) -> None:
        orders = [one for one in self.consumer.consume(1_000, 0.02) if not one.error()]
        if not orders:
            return
        if self.has_transactions:
            self.producer.begin_transaction()
            self.producer.produce("last", orders[-1].value(), "order")
        for order in orders:
            self.producer.produce(self.output, order.value())
        equal(self.producer.flush(TIMEOUT_S), 0)
        offsets = self.consumer.position(self.consumer.assignment())
        if self.has_transactions:
            group = self.consumer.consumer_group_metadata()
            repeat(lambda limit: self.producer.send_offsets_to_transaction(offsets, group, limit))
            repeat(self.producer.commit_transaction)
        else:
            self.consumer.commit(offsets=offsets, asynchronous=True)

    def close(self) -> None:
        self.consumer.close()


def values(cluster: Cluster, log: str) -> list[str]:
    return cluster.sql(f"SELECT text(_value) FROM {log} ORDER BY 1")


def point_time(cluster: Cluster, after_ms: int) -> int:
    """Waits for a later restore point."""
    state = eventually(
        lambda: cluster.get("/v1/backup")["restore_point"],
        lambda one: (one["time_ms"] or 0) > after_ms,
        "a restore point",
    )
    return int(state["time_ms"])


def until(time_ms: int) -> str:
    return f"--until={datetime.fromtimestamp(time_ms / 1e3, UTC).isoformat()}"


def check_shop(cluster: Cluster) -> None:
    orders, shipments = values(cluster, "orders"), values(cluster, "shipments")
    note(f"restored {len(orders)} orders and {len(shipments)} shipments")
    equal(Log(cluster, "last").value("order"), shipments[-1])
    with (
        closing(Worker(cluster, "shipments", True)) as shipper,
        closing(Worker(cluster, "notices", False)) as notifier,
        repeating(0, shipper.step, notifier.step),
    ):
        for log in ["invoices", "receipts", "shipments", "notices"]:
            eventually(lambda: set(orders) - set(values(cluster, log)), lambda lack: not lack, log)
    for log in ["invoices", "receipts", "shipments"]:
        equal(values(cluster, log), orders)
    equal(sorted(set(values(cluster, "notices"))), orders)
    sums = "SELECT sum((state ->> 'balance')::INT), max((state ->> 'balance')::INT)"
    equal(cluster.sql(f"{sums} FROM sys.durable_actors"), [f"0,{len(orders)}"])


def each_order_has_its_outputs(site: Site) -> None:
    chance, numbers = random.Random(site.seed), itertools.count()
    old = Cluster(site, 3, store := Minio(site.folder), tier_interval="1s").start()
    for log in ["orders", "invoices", "receipts", "shipments"]:
        Log(old, log).create(TIERED)
    Log(old, "notices").create(BACKED_UP)
    Log(old, "last").create(COMPACTED)
    old.request("PUT", "/v1/programs/shop", {"sources": [{"name": "shop.ba", "text": PROGRAM}]})
    customers = idempotent_producer(old.bootstrap())

    def order() -> None:
        number = next(numbers)
        customers.produce("orders", f"order-{number:06}", f"customer-{number % 7}")

    with (
        closing(Worker(old, "shipments", True)) as shipper,
        closing(Worker(old, "notices", False)) as notifier,
        repeating(0.02, order, shipper.step, notifier.step),
    ):
        eventually(lambda: values(old, "shipments") and values(old, "receipts"), bool, "outputs")
        times = [int(time.time() * 1e3)]
        for _ in range(POINTS):
            times.append(point_time(old, times[-1]))
        time.sleep(chance.random())
    old.destroy()
    customers.purge()

    for pyramids, flags in [(3, []), (1, [until(chance.choice(times[1:-1]))])]:
        new = Cluster(site, pyramids, store).start()
        new.run("restore", "--from", old.id, *flags)
        check_shop(new)
        new.destroy()
