"""A running cluster becomes secure, and gets a new cookie, while a producer writes."""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka import KafkaError, Message, Producer
from scenario.checks import TIMEOUT_S, equal, equal_lines, eventually, wait_until
from scenario.network import capture, routes_with
from scenario.node import Node
from scenario.secure import SecureCluster
from scenario.site import Site

PARTITIONS = 3
PLAIN_SERVER = "--server=http://10.0.0.1:8080"
# Nodes read the cookie every 10 s.
RELOAD_S = 11


class Load(threading.Thread):
    """An idempotent producer that writes numbered records to each partition of `orders`."""

    def __init__(self, settings: dict[str, Any], label: str) -> None:
        super().__init__(daemon=True)
        self.producer = Producer({**settings, "enable.idempotence": True, "log_level": 0})
        self.label, self.sent, self.acknowledged = label, 0, 0
        self.errors: list[KafkaError] = []
        self.stopped = threading.Event()

    def run(self) -> None:
        while not self.stopped.wait(0.02):
            for partition in range(PARTITIONS):
                self.producer.produce(
                    "orders",
                    f"{self.label} {self.sent}",
                    partition=partition,
                    on_delivery=self.delivered,
                )
            self.sent += 1
            self.producer.poll(0)

    def delivered(self, error: KafkaError | None, _message: Message) -> None:
        self.errors += [error] if error else []
        self.acknowledged += 1

    def wait_for_progress(self) -> None:
        goal = (self.sent + 10) * PARTITIONS
        wait_until(lambda: self.acknowledged >= goal, "new acknowledgements")


@contextmanager
def writing(cluster: SecureCluster, settings: dict[str, Any], label: str) -> Iterator[Load]:
    """Checks at the end that the log has each record once and in order."""
    load = Load(settings, label)
    load.start()
    load.wait_for_progress()
    yield load
    load.wait_for_progress()
    load.stopped.set()
    load.join(TIMEOUT_S)
    equal((load.producer.flush(TIMEOUT_S), load.errors), (0, []))
    cluster.wait_for_leaders()
    stored = cluster.sql(
        f"SELECT text(_value) FROM orders WHERE text(_value) LIKE '{label} %' ORDER BY _partition, _offset"
    )
    equal_lines(stored, [f"{label} {number}" for number in range(load.sent)] * PARTITIONS)


def restart(node: Node, load: Load, kills: bool = False) -> None:
    if kills:
        node.kill()
        load.wait_for_progress()
    else:
        node.stop()
    node.start()
    load.wait_for_progress()


def migration_loses_nothing(site: Site) -> None:
    """The steps of "From --insecure without downtime" in docs/security.md."""
    cluster = SecureCluster(site, 3)
    for node in cluster.nodes:
        node.settings["insecure"] = "true"
    cluster.start_processes()
    copies = [f"--partitions={PARTITIONS}", "--replication-factor=3"]
    cluster.run("log", "create", "orders", *copies, PLAIN_SERVER)
    with writing(cluster, {"bootstrap.servers": cluster.bootstrap()}, "readable") as load:
        assert all("without encryption" in node.log.read_text() for node in cluster.nodes)
        assert "unauthenticated" in cluster.try_run("user", "create", "early", PLAIN_SERVER).stderr
        cluster.login()
        cluster.add_user("shop", "--produce --log orders")
        with capture() as packets:
            load.wait_for_progress()
        equal(routes_with(b"readable", packets), {"client", "node"})
        query = "SELECT DISTINCT principal FROM __audit WHERE operation = 'write'"
        eventually(
            lambda: cluster.try_run("sql", "-o", "csv", query).stdout,
            lambda rows: "User:ANONYMOUS" in rows,
            "the audit log",
        )
    with writing(cluster, cluster.kafka_settings("shop"), "encrypted") as load:
        for index in (1, 0, 2, 3):
            node = cluster.nodes[index]
            assert node.name in str(cluster.get("/v1/cluster")["warnings"])
            del node.settings["insecure"]
            restart(node, load, kills=index == 2)
        cluster.wait_for_links()
        cluster.wait_for_leaders()
        assert "without a login" not in cluster.run("status")
        with capture() as packets:
            load.wait_for_progress()
            assert "readable" in cluster.run("consume", "orders", "--until-end")
        equal(routes_with(b"encrypted", packets) | routes_with(b"readable", packets), set())


def rotation_loses_nothing(site: Site) -> None:
    """After each step, one node gets the file first, and must link to those that lack it."""
    cluster = SecureCluster(site, 3).start()
    cluster.run("log", "create", "orders", f"--partitions={PARTITIONS}")
    cluster.add_user("shop", "--produce --log orders")
    old_token, old_cookie = cluster.admin, Path("cookie").read_text()

    def rotate(first: Node, load: Load) -> None:
        cluster.run("cookie", "rotate", "cookie")
        cluster.copy_cookie(first)
        restart(first, load, kills=True)
        cluster.wait_for_links()
        cluster.copy_cookie(*cluster.nodes)
        time.sleep(RELOAD_S)
        cluster.login()

    with writing(cluster, cluster.kafka_settings("shop"), "one-ca") as load:
        rotate(cluster.pyramids["pyramid-1"], load)
    with writing(cluster, cluster.kafka_settings("shop"), "both-cas") as load:
        rotate(cluster.pyramids["pyramid-2"], load)
        equal(cluster.open(old_token, "GET", "/v1/login").status, 200)
        rotate(cluster.pyramids["pyramid-3"], load)
    for node in cluster.nodes:
        equal(cluster.open(old_token, "GET", "/v1/login", host=node.host).status, 401)
    cluster.obelisk.stop()
    cluster.obelisk.start()
    cluster.wait_for_links()
    stale = cluster.pyramids["pyramid-1"]
    stale.kill()
    stale.cookie.write_text(old_cookie)
    logged = len(stale.log.read_text())
    stale.spawn()
    eventually(
        lambda: stale.log.read_text()[logged:],
        lambda log: "cookie" in log,
        "the refusal of the old cookie",
    )
