"""The Kafka clients of the scenarios: librdkafka and kcat."""

import subprocess
from collections.abc import Iterable
from contextlib import closing
from typing import Any, NamedTuple

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from scenario.checks import TIMEOUT_S, equal
from scenario.cluster import Cluster


class Record(NamedTuple):
    key: str
    value: str | None
    timestamp_ms: int


def client_settings(cluster: Cluster) -> dict[str, Any]:
    return {"bootstrap.servers": cluster.bootstrap(), "log_level": 0}


def produce(cluster: Cluster, log: str, records: Iterable[Record]) -> None:
    """Appends each record once, also across failovers. A batch is smaller than any segment."""
    errors = []
    settings = {
        "enable.idempotence": True,
        "batch.size": 30_000,
        "queue.buffering.max.messages": 0,
        "delivery.report.only.error": True,
        "on_delivery": lambda error, _: errors.append(error),
    }
    producer = Producer({**client_settings(cluster), **settings})
    for record in records:
        producer.produce(log, record.value, record.key, timestamp=record.timestamp_ms)
    equal((producer.flush(TIMEOUT_S), errors), (0, []))


def kcat_command(cluster: Cluster, log: str, *flags: str) -> list[str]:
    """Reads to the end. OFFSET_OUT_OF_RANGE is a failure."""
    settings = ["auto.offset.reset=error", "check.crcs=true", "fetch.wait.max.ms=50"]
    command = ["kcat", "-C", "-e", "-q", "-b", cluster.bootstrap(), "-t", log, *flags]
    return command + [f"-X{setting}" for setting in settings]


def kcat(cluster: Cluster, log: str, start: str = "beginning", partition: int = 0) -> list[str]:
    """Each line has offset, timestamp, key and value."""
    flags = ["-p", str(partition), "-o", start, "-Z", "-f", "%o %T %k %s\n"]
    command = kcat_command(cluster, log, *flags)
    return subprocess.check_output(command, text=True, timeout=TIMEOUT_S).splitlines()


def delete_records(cluster: Cluster, log: str, before: int) -> None:
    admin, place = AdminClient(client_settings(cluster)), TopicPartition(log, 0, before)
    timeouts = {"request_timeout": TIMEOUT_S, "operation_timeout": TIMEOUT_S}
    [result] = admin.delete_records([place], **timeouts).values()
    equal(result.result().low_watermark, before)


def commit(cluster: Cluster, log: str, group: str, offset: int) -> None:
    with closing(Consumer({**client_settings(cluster), "group.id": group})) as consumer:
        offsets = [TopicPartition(log, 0, offset)]
        equal(consumer.commit(offsets=offsets, asynchronous=False)[0].error, None)
