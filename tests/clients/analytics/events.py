"""A log of generated records, and the same rows in DuckDB."""

import json
import time
from datetime import date, datetime, timedelta
from decimal import Decimal
from random import Random
from typing import Any

import duckdb
import pyarrow
from confluent_kafka import KafkaError
from scenario.checks import TIMEOUT_S, equal
from scenario.cluster import Cluster
from scenario.log import Log
from transactions.clients import idempotent_producer

SCHEMA = (
    "rising BIGINT, small SMALLINT, ratio DOUBLE, price DECIMAL(12, 2), city TEXT, paid BOOLEAN, "
    "due DATE, seen TIMESTAMP, detail TEXT"
)
CITIES = ["Oslo", "oslo", "", "Zürich", "東京", "z" * 80, "z" * 80 + "a"]


def event(random: Random, offset: int) -> dict[str, Any]:
    """Sums of the ratios are exact in any order."""
    fields = {
        "rising": offset + random.randrange(50),
        "small": random.randrange(-5, 20),
        "ratio": random.randrange(-4000, 4000) / 8,
        "price": Decimal(random.randrange(-999, 99_999)).scaleb(-2),
        "city": random.choice(CITIES),
        "paid": random.random() < 0.3,
        "due": date(1969, 12, 20) + timedelta(random.randrange(30)),
        "seen": datetime(2024, 1, 1)
        + timedelta(minutes=offset, microseconds=random.randrange(999)),
        "detail": json.dumps({"tags": random.sample("abcd", random.randrange(3))}),
    }
    return {name: None if random.random() < 0.05 else value for name, value in fields.items()}


class Events:
    """Each partition has `count` records. `append` sends the next ones."""

    def __init__(self, seed: int, partitions: int, count: int) -> None:
        random, now_ms = Random(seed), int(time.time() * 1000)
        self.partitions = [
            [
                {
                    **event(random, at),
                    "_partition": partition,
                    "_offset": at,
                    "_key": b"%d" % (at % 700),
                    # Timestamps are out of order, and never equal in two partitions.
                    "_timestamp_ms": now_ms - at * (partition + 3) % 97 * partitions - partition,
                }
                for at in range(count)
            ]
            for partition in range(partitions)
        ]
        self.acknowledged = 0
        self.duckdb = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})
        self.duckdb.register("every", pyarrow.Table.from_pylist(sum(self.partitions, [])))
        self.duckdb.execute("CREATE SCHEMA latest")

    def create(self, cluster: Cluster, settings: dict[str, str]) -> Log:
        self.producer, self.acknowledged = idempotent_producer(cluster.bootstrap()), 0
        # Each key is in all partitions, which get their records at the same time.
        settings = {"pyralog.keys.order": "timestamp", **settings}
        return Log(cluster, "events").create(
            settings, partitions=len(self.partitions), schema=SCHEMA
        )

    def append(self, count: int) -> None:
        errors: list[KafkaError | None] = []
        end = min(self.acknowledged + count, len(self.partitions[0]))
        for partition, records in enumerate(self.partitions):
            for record in records[self.acknowledged : end]:
                fields = {name: value for name, value in record.items() if name[0] != "_"}
                self.producer.produce(
                    "events",
                    json.dumps({**fields, "extra": 1}, default=str),
                    record["_key"],
                    partition,
                    timestamp=record["_timestamp_ms"],
                    headers=[("source", b"test")],
                    on_delivery=lambda error, _: errors.append(error),
                )
        equal((self.producer.flush(TIMEOUT_S), list(filter(None, errors))), (0, []))
        self.acknowledged = end

    def expected(self, query: str, visible: str) -> list[tuple[Any, ...]]:
        """The result if the log has the records for which the condition `visible` holds."""
        last = (
            "FROM main.events QUALIFY _offset = max(_offset) OVER (PARTITION BY _partition, _key)"
        )
        newest = "_timestamp_ms = max(_timestamp_ms) OVER (PARTITION BY _key)"
        self.duckdb.execute(f"CREATE OR REPLACE VIEW events AS FROM every WHERE {visible}")
        self.duckdb.execute(
            f"CREATE OR REPLACE VIEW latest.events AS FROM ({last}) QUALIFY {newest}"
        )
        return self.duckdb.execute(query).fetchall()
