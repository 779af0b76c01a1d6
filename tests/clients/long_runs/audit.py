"""Compares all logs, actors and groups of the shop with what its clients have written."""

import json

from scenario.checks import equal, equal_lines, eventually

from .http_load import WebClient
from .kafka_load import PRICES
from .shop import PARTITIONS, USER

PROTOCOLS = ("classic", "consumer")


def check_shop(web: WebClient, events: int, payments: int, orders: int = 1) -> None:
    """The counts are those of each partition."""
    cluster = web.cluster
    for log, count in [("events", events), ("payments", payments), ("orders", orders)]:
        expected = [str(number) for number in range(count)]
        stored = cluster.sql(f"SELECT n FROM {log} ORDER BY _partition, _offset")
        equal_lines(stored, expected * PARTITIONS)
        for at in range(PARTITIONS):
            read = cluster.kcat(cluster.kafka_settings(USER), "-Ceq", f"-t{log}", f"-p{at}").stdout
            equal_lines([str(json.loads(line)["n"]) for line in read.splitlines()], expected)
    for number in range(events - PRICES, events):
        record = web.request(web.token, f"/v1/logs/prices/keys/{number % PRICES}")
        equal(json.loads(record["value"])["n"], number)
    receipts = [str(number) for number in range(payments) for _ in range(PARTITIONS)]
    eventually(
        lambda: cluster.sql("SELECT n FROM receipts ORDER BY n"), receipts.__eq__, "receipts"
    )
    equal(web.count_payments(), len(receipts))
    for group in PROTOCOLS:
        offsets = web.request(web.token, f"/v1/groups/{group}")["offsets"]
        equal([one["committed"] for one in offsets], [events] * PARTITIONS)
    web.take_ticket()
