"""The Kafka clients of the shop. Each `step` does a little work, and checks its answers."""

import json
import random
from contextlib import closing
from typing import Any

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition
from scenario.checks import TIMEOUT_S, equal, wait_until
from scenario.secure import SecureCluster
from transactions.clients import LONG_TIMEOUT_MS, repeat, settings

from .shop import ACCOUNTS, PARTITIONS, USER

PRICES = 100
RECORDS_PER_STEP = 25
# A shard of `__groups` is cut after 1 MiB. Without this, a cycle would take more than an hour.
OFFSET_METADATA = "m" * 2_000


def login(cluster: SecureCluster) -> dict[str, Any]:
    return {**settings(cluster.bootstrap()), **cluster.kafka_settings(USER)}


def value(number: int) -> str:
    return json.dumps({"n": number, "text": random.randbytes(200).hex()})


def consume(consumer: Consumer, count: int) -> list[Message]:
    messages = consumer.consume(count, 0.1)
    equal([message.error() for message in messages if message.error()], [])
    return messages


class Writer:
    """The record at offset N of each partition of `events` has the number N, and a new key."""

    def __init__(self, cluster: SecureCluster) -> None:
        self.errors: list[KafkaError] = []
        own = {
            "enable.idempotence": True,
            "partitioner": "murmur2_random",
            "delivery.report.only.error": True,
            "on_delivery": lambda error, _: self.errors.append(error),
        }
        self.producer, self.written = Producer({**login(cluster), **own}), 0

    def step(self) -> None:
        for number in range(self.written, self.written + RECORDS_PER_STEP):
            for at in range(PARTITIONS):
                self.producer.produce("events", value(number), f"{at}-{number}", partition=at)
            self.producer.produce("prices", value(number), str(number % PRICES))
        self.producer.produce("prices", None, f"deleted-{self.written}")
        equal((self.producer.flush(TIMEOUT_S), self.errors), (0, []))
        self.written += RECORDS_PER_STEP


class Payer:
    """Commits each number to all partitions of `payments`, and aborts -1 between them."""

    def __init__(self, cluster: SecureCluster) -> None:
        own = {"transactional.id": "payer", "transaction.timeout.ms": LONG_TIMEOUT_MS}
        self.producer, self.committed = Producer({**login(cluster), **own}), 0
        repeat(self.producer.init_transactions)

    def begin(self, number: int) -> None:
        self.producer.begin_transaction()
        for at in range(PARTITIONS):
            self.producer.produce("payments", value(number), str(number % ACCOUNTS), partition=at)
        equal(self.producer.flush(TIMEOUT_S), 0)

    def step(self) -> None:
        if self.committed % 3 == 0:
            self.begin(-1)
            repeat(self.producer.abort_transaction)
        self.begin(self.committed)
        repeat(self.producer.commit_transaction)
        self.committed += 1


class Member:
    """Reads `events` without a gap, in the group that has the name of its protocol."""

    def __init__(self, cluster: SecureCluster, protocol: str) -> None:
        own = {"group.id": protocol, "group.protocol": protocol, "auto.offset.reset": "earliest"}
        commits = {"auto.commit.interval.ms": 1000, "enable.auto.offset.store": False}
        self.consumer = Consumer({**login(cluster), **own, **commits})
        self.consumer.subscribe(["events"])
        self.ends = [0] * PARTITIONS

    def step(self) -> None:
        for message in consume(self.consumer, 10_000):
            at, number = message.partition() or 0, json.loads(message.value() or b"")["n"]
            equal(message.offset(), number)
            end, self.ends[at] = self.ends[at], number + 1
            assert number <= end, f"partition {at} lacks the records {end} to {number - 1}"
            position = TopicPartition("events", at, number + 1, OFFSET_METADATA)
            if position in self.consumer.assignment():
                self.consumer.store_offsets(offsets=[position])

    def close_at(self, end: int) -> None:
        def has_all() -> bool:
            self.step()
            return self.ends == [end] * PARTITIONS

        wait_until(has_all, f"{end} events in each partition")
        self.consumer.close()


def visit(cluster: SecureCluster) -> None:
    """A new group reads from the bucket, and a new producer writes. Neither comes back."""
    name, protocol = random.randbytes(8).hex(), random.choice(["classic", "consumer"])
    own = {"group.id": name, "group.protocol": protocol, "auto.offset.reset": "earliest"}
    small = {"max.partition.fetch.bytes": 16_384, "queued.min.messages": 1}
    with closing(Consumer({**login(cluster), **own, **small})) as consumer:
        consumer.subscribe(["events"])
        wait_until(lambda: consume(consumer, 1), f"the first record of the {protocol} group {name}")
    producer = Producer({**login(cluster), "enable.idempotence": True})
    producer.produce("prices", None, name)
    equal(producer.flush(TIMEOUT_S), 0)
