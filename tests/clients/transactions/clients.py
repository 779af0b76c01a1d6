"""Producers and consumers of librdkafka."""

import logging
from collections.abc import Callable, Iterable
from contextlib import closing
from typing import Any, NamedTuple

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from scenario.checks import TIMEOUT_S, wait_until

# No transaction with this timeout expires during a scenario.
LONG_TIMEOUT_MS = 900_000
# For producers that get killed.
SHORT_TIMEOUT_MS = 8_000
# Otherwise librdkafka also prints the fatal errors that it raises.
SILENT = logging.Logger("librdkafka", logging.CRITICAL + 1)


class Record(NamedTuple):
    log: str
    partition: int
    offset: int
    value: str


def settings(servers: str) -> dict[str, Any]:
    backoffs = {
        "retry.backoff.ms": 20,
        "retry.backoff.max.ms": 200,
        "reconnect.backoff.max.ms": 500,
    }
    return {"bootstrap.servers": servers, "log_level": 0, **backoffs}


def repeat(call: Callable[[float], object]) -> None:
    """For calls of the transactional API during faults. Repeats them while their error is retriable."""

    def succeeds() -> bool:
        try:
            call(TIMEOUT_S)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise
            return False
        return True

    wait_until(succeeds, str(call))


def transactional_producer(servers: str, name: str, timeout_ms: int = LONG_TIMEOUT_MS) -> Producer:
    own = {"transactional.id": name, "transaction.timeout.ms": timeout_ms, "batch.size": 30_000}
    producer = Producer({**settings(servers), **own, "logger": SILENT})
    producer.init_transactions(TIMEOUT_S)
    return producer


def idempotent_producer(servers: str) -> Producer:
    return Producer({**settings(servers), "enable.idempotence": True, "batch.size": 30_000})


class Reader:
    """Reads all partitions of some logs from their start, with `read_committed`."""

    def __init__(self, servers: str, logs: Iterable[str], partitions: int) -> None:
        own = {
            "group.id": "unused",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "auto.offset.reset": "error",
            "check.crcs": True,
            "fetch.wait.max.ms": 100,
            "socket.timeout.ms": 10_000,
        }
        self.consumer = Consumer({**settings(servers), **own})
        self.records: list[Record] = []
        self.unfinished = {(log, at) for log in logs for at in range(partitions)}
        self.consumer.assign([TopicPartition(*one, OFFSET_BEGINNING) for one in self.unfinished])

    def poll(self) -> list[Record]:
        """Returns all records since the start."""
        for message in self.consumer.consume(10_000, 0.1):
            place = (message.topic() or "", message.partition() or 0)
            if error := message.error():
                assert error.code() == KafkaError._PARTITION_EOF, error
                self.unfinished.discard(place)
            else:
                value = (message.value() or b"").decode()
                self.records.append(Record(*place, message.offset() or 0, value))
        return self.records

    def close(self) -> None:
        self.consumer.close()


def read_all(servers: str, logs: Iterable[str], partitions: int) -> list[Record]:
    with closing(Reader(servers, logs, partitions)) as reader:

        def is_at_end() -> bool:
            reader.poll()
            return not reader.unfinished

        wait_until(is_at_end, "the end of the logs")
        return sorted(reader.records)
