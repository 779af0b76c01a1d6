"""A mirror follows the changes of its source, and refuses those of clients."""

import json

from confluent_kafka import KafkaError, KafkaException, Producer
from nodes import TIMEOUT_S
from scenario.checks import equal, eventually
from scenario.site import Site
from tiering import kafka
from tiering.cluster import Cluster
from tiering.log import Log

from .clients import send
from .mirror import Mirror


def setting(cluster: Cluster, log: str, key: str) -> list[str]:
    return cluster.sql(f"SELECT value FROM sys.log_settings WHERE log = '{log}' AND key = '{key}'")


def assert_is_read_only(new: Mirror, log: str) -> None:
    errors: list[KafkaError] = []
    producer = Producer(
        {**kafka.client_settings(new), "on_delivery": lambda it, _: errors.append(it)}
    )
    producer.produce(log, "refused", partition=0)
    producer.flush(TIMEOUT_S)
    equal([error.name() for error in errors], ["POLICY_VIOLATION"])
    transactional = Producer({**kafka.client_settings(new), "transactional.id": "refused"})
    transactional.init_transactions(TIMEOUT_S)
    transactional.begin_transaction()
    transactional.produce(log, "refused", partition=0)
    try:
        transactional.commit_transaction(TIMEOUT_S)
        raise AssertionError("the transaction has committed")
    except KafkaException:
        transactional.abort_transaction(TIMEOUT_S)
    [answer] = new.request_once("POST", f"/v1/logs/{log}/records", {"value": "refused"})
    equal(answer["error"]["code"], "log-mirrored")
    assert "read-only mirror" in new.run_once("log", "alter", log, "--partitions=9").stderr


def topics_and_settings_are_followed(site: Site) -> None:
    old = Cluster(site, None)
    orders = Log(old, "orders").create({"retention.ms": "86400000", "segment.ms": "60000"})
    for name in ["orders-gone", "orders-again", "_schemas", "other"]:
        Log(old, name).create({})
    send(old.bootstrap(), "orders", range(10))
    new = Mirror(site, old.bootstrap())
    new.mirror("create", "--logs=orders*", "--follow-deletes")
    equal(new.assert_equals(old, "orders"), 10)
    new.wait_for_end("orders-gone/0", 0)
    assert_is_read_only(new, "orders")
    equal(setting(new, "orders", "retention.ms"), ["86400000"])

    Log(new, "orders").alter({"retention.ms": "-1"})
    Log(new, "orders-gone").delete()
    Log(old, "orders-again").delete()
    for name in ["orders-again", "orders-new"]:
        Log(old, name).create({})
    orders.alter({"segment.ms": "70000"})
    old.run("log", "alter", "orders", "--partitions=2")
    kafka.delete_records(old, "orders", 4)
    send(old.bootstrap(), "orders", range(10, 30))
    new.wait_for_end("orders-new/0", 0)
    new.wait_for_stop("orders-again/0", "mirror-diverged", "created again")
    eventually(lambda: kafka.kcat(new, "orders")[0], lambda it: it.startswith("4 "), "the start")
    equal(new.assert_equals(old, "orders"), 26)
    equal(
        [setting(new, "orders", key) for key in ["segment.ms", "retention.ms"]], [["70000"], ["-1"]]
    )
    logs = new.sql("SELECT name FROM sys.logs WHERE name NOT LIKE '\\_\\_%' ORDER BY 1")
    equal(logs, ["_schemas", "orders", "orders-again", "orders-new"])
    equal(new.running()[0].metric('pyralog_mirror_partitions{mirror="old",state="stopped"}'), 1)

    assert "stay read-only" in new.mirror("delete")
    assert_is_read_only(new, "orders")
    new.mirror("promote", "--accept-data-loss")
    equal(new.get("/v1/mirrors")["mirrors"], [])
    send(new.bootstrap(), "orders", [30])


def a_deleted_topic_delays_no_other_one(site: Site) -> None:
    old = Cluster(site, None)
    for name in ["gone", "orders"]:
        Log(old, name).create({})
        send(old.bootstrap(), name, range(3))
    new = Mirror(site, old.bootstrap())
    new.mirror("create")
    new.mirror("status", "--wait")
    Log(old, "gone").delete()
    eventually(
        lambda: new.wait_for("gone/0", state="waiting")["error"],
        lambda error: "promote old --accept-data-loss --log gone" in error,
        "the remedy",
    )
    refusal = new.refused("promote")
    assert "--log promotes the other logs" in refusal and "data-loss" not in refusal, refusal
    verified = new.run_once("mirror", "verify", "old", "-ojson")
    logs = {it["name"]: it for it in json.loads(verified.stdout)["logs"]}
    equal([verified.returncode, logs["orders"]["equal"], "error" in logs["gone"]], [4, 3, True])
