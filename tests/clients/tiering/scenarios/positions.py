"""Triggers and groups continue in a log that was deleted and restored."""

import time
from contextlib import closing

from confluent_kafka import OFFSET_INVALID, Consumer, KafkaException, TopicPartition
from nodes import TIMEOUT_S
from scenario.checks import equal, eventually
from scenario.site import Site

from .. import kafka
from ..cluster import Cluster
from ..log import BACKED_UP, TIERED, Log
from ..servers.folder import Folder
from .restore_log import next_second

# A receipt has the payment, and the number of calls that the account has got.
PROGRAM = """
(defactor account [calls] :durable true
  (init [] 0)
  (receive [:pay what] -> (do (reply (str what (inc calls))) (recur (inc calls)))))

(deftrigger book :on :payments OPTIONS [record]
  (let [receipt (call (actor :account "shop") [:pay (:value record)])]
    (quot 1 DIVISOR)
    (append-record :receipts {:value receipt})))
"""


class Shop:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.payments = cluster, Log(cluster, "payments")

    def open(self, settings: dict[str, str]) -> None:
        self.payments.create(settings)
        Log(self.cluster, "receipts").create(BACKED_UP)
        self.deploy()

    def deploy(self, divisor: int = 1, options: str = "") -> None:
        """With the divisor 0, the trigger fails after its call."""
        text = PROGRAM.replace("DIVISOR", str(divisor)).replace("OPTIONS", options)
        source = {"name": "shop.ba", "text": text}
        self.cluster.request("PUT", "/v1/programs/shop", {"sources": [source]})

    def pay(self, names: str) -> None:
        now_ms = int(time.time() * 1e3)
        kafka.produce(self.cluster, "payments", [kafka.Record(one, one, now_ms) for one in names])

    def expect(self, receipts: str) -> None:
        found = eventually(
            lambda: self.cluster.sql("SELECT text(_value) FROM receipts ORDER BY _offset"),
            lambda rows: len(rows) >= len(receipts.split()),
            "the receipts",
        )
        equal(found, receipts.split())

    def wait_for(self, text: str, *command: str) -> None:
        eventually(lambda: self.cluster.run(*command), lambda output: text in output, text)

    def delete(self) -> None:
        self.cluster.run("backup", "now")
        self.payments.delete()

    def restore(self, *flags: str) -> None:
        self.cluster.run("log", "restore", "payments", *flags)

    def consumer(self, group: str) -> closing[Consumer]:
        return closing(Consumer({"bootstrap.servers": self.cluster.bootstrap(), "group.id": group}))

    def commit(self, group: str, offset: int) -> None:
        self.cluster.run("group", "reset", group, "--log=payments", f"--to-offset={offset}")

    def offset(self, group: str, limit_s: float = TIMEOUT_S) -> int | None:
        """`None` without an answer."""
        with self.consumer(group) as consumer:
            try:
                return int(consumer.committed([TopicPartition("payments", 0)], limit_s)[0].offset)
            except KafkaException:
                return None

    def expect_offset(self, group: str, offset: int) -> None:
        equal(eventually(lambda: self.offset(group), lambda one: one is not None, group), offset)


def readers_continue(site: Site) -> None:
    shop = Shop(cluster := Cluster(site, Folder(site.folder), 3))
    shop.open(TIERED)
    shop.pay("ab")
    shop.expect("a1 b2")
    shop.commit("slow", 1)
    shop.delete()
    equal(cluster.sql("SELECT committed FROM sys.group_offsets"), [])
    shop.restore()
    shop.pay("c")
    moment = next_second(cluster)
    shop.pay("d")
    shop.expect("a1 b2 c3 d4")
    shop.commit("quick", 4)

    shop.delete()
    cluster.restart()
    shop.restore("--until", moment)
    shop.pay("ef")
    shop.expect("a1 b2 c3 d4 e5 f6")
    shop.wait_for("has lost offsets 3 to 3", "batuta", "logs", "shop")
    shop.expect_offset("slow", 1)
    shop.expect_offset("quick", 3)

    # The same log is restored a second time.
    shop.commit("quick", 5)
    shop.delete()
    shop.restore("--until", moment)
    shop.wait_for("paused", "trigger", "list")
    shop.expect_offset("quick", 3)
    equal(cluster.sql("SELECT next_offset FROM sys.triggers"), ["3"])
    cluster.run("trigger", "resume", "shop/book")

    # A new log takes the trigger's only position.
    shop.delete()
    shop.payments.create(BACKED_UP)
    shop.expect_offset("slow", OFFSET_INVALID)
    shop.pay("g")
    shop.expect("a1 b2 c3 d4 e5 f6 g7")
    shop.delete()
    shop.restore("--until", moment)
    shop.wait_for("paused", "trigger", "list")
    shop.expect_offset("slow", 1)
    cluster.run("trigger", "resume", "shop/book")
    shop.expect("a1 b2 c3 d4 e5 f6 g7 a8 b9 c10")


def an_uncommitted_call_is_not_repeated(site: Site) -> None:
    shop = Shop(cluster := Cluster(site, Folder(site.folder)))
    shop.open(BACKED_UP)

    def fail_and_restore(payment: str, *flags: str) -> None:
        shop.deploy(divisor=0)
        shop.pay(payment)
        shop.wait_for("stopped", "trigger", "list")
        shop.delete()
        shop.deploy()
        shop.restore(*flags)

    fail_and_restore("a")
    shop.expect("a1")
    fail_and_restore("b", "--until", next_second(cluster))
    shop.pay("c")
    shop.expect("a1 c3")


def a_restored_cluster_keeps_them(site: Site) -> None:
    shop = Shop(old := Cluster(site, store := Folder(site.folder)))
    shop.open(BACKED_UP)
    shop.pay("ab")
    shop.expect("a1 b2")
    shop.commit("billing", 2)
    objects = store.root / shop.payments.prefix / "objects"
    shop.delete()

    # The restore waits for its objects, and the consumer for the restore.
    away = objects.rename(site.folder / "away")
    old.request("POST", "/v1/logs/payments/restore", {})
    equal(shop.offset("billing", 2), None)
    away.rename(objects)
    shop.expect_offset("billing", 2)
    shop.payments.wait_in_sync()
    old.run("backup", "now")
    old.destroy()

    shop = Shop(new := Cluster(site, store))
    new.run("restore", "--from", old.id)
    shop.expect_offset("billing", 2)
    shop.pay("c")
    shop.expect("a1 b2 c3")


def the_first_restore_raises_the_level(site: Site) -> None:
    shop = Shop(cluster := Cluster(site, Folder(site.folder), feature_level_max="6"))
    shop.payments.create(BACKED_UP)
    shop.pay("ab")
    shop.delete()
    assert "process this log again" in cluster.run_once("log", "restore", "payments").stderr
    shop.commit("billing", 2)
    shop.delete()
    cluster.restart(feature_level_max="7")
    equal(cluster.get("/v1/status")["feature_level"], 6)
    shop.restore()
    equal(cluster.get("/v1/status")["feature_level"], 7)
    shop.expect_offset("billing", 2)


def dead_letters_are_replayed_once(site: Site) -> None:
    shop = Shop(cluster := Cluster(site, Folder(site.folder)))
    shop.open(BACKED_UP)

    def skip_and_replay(payment: str) -> None:
        shop.deploy(0, ":on-fault :skip")
        shop.pay(payment)
        query = 'SELECT text(_value) FROM "payments.dead"'
        eventually(lambda: cluster.run_once("sql", query).stdout, lambda it: payment in it, query)
        shop.deploy()
        cluster.run("trigger", "replay", "shop/book")

    skip_and_replay("Y")
    shop.expect("Y2")
    cluster.run("backup", "now")
    cluster.run("log", "delete", "payments.dead")
    cluster.run("log", "restore", "payments.dead")
    skip_and_replay("Z")
    shop.expect("Y2 Z4")
