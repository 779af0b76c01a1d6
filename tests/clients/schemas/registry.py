"""Plain requests to the registry of a cluster, and records for it."""

import json
import struct
from collections.abc import Iterable
from typing import Any

from confluent_kafka import KafkaError, Producer
from scenario.checks import TIMEOUT_S, equal
from scenario.cluster import Cluster
from scenario.node import Node
from scenario.web import send


def url(cluster: Cluster) -> str:
    return f"http://{cluster.running()[0].http}/registry"


def call(node: Node, method: str, path: str, body: object = None) -> tuple[int, Any]:
    data = None if body is None else json.dumps(body).encode()
    response = send(node.http, method, f"/registry{path}", data)
    return response.status, json.loads(response.body)


def ask(cluster: Cluster, method: str, path: str, body: object = None) -> Any:
    return call(cluster.running()[0], method, path, body)[1]


def record(field: str, kind: object = "int", default: object = 0) -> str:
    fields = [{"name": field, "type": kind, "default": default}]
    return json.dumps({"type": "record", "name": "R", "fields": fields})


def register(cluster: Cluster, subject: str, schema: str) -> int:
    answer = ask(cluster, "POST", f"/subjects/{subject}/versions", {"schema": schema})
    assert "id" in answer, answer
    return int(answer["id"])


def framed(schema_id: int, number: int) -> bytes:
    """A value of `record`, with a number below 64."""
    return struct.pack(">biB", 0, schema_id, 2 * number)


def produce(
    settings: dict[str, Any], log: str, values: Iterable[bytes | None], **fields: Any
) -> list[int]:
    """Sends each value alone, and returns the error codes of those that were refused."""
    producer, codes = Producer(settings), []

    def note(error: KafkaError | None, _: object) -> None:
        codes.extend([error.code()] if error else [])

    for value in values:
        producer.produce(log, value, on_delivery=note, **fields)
        equal(producer.flush(TIMEOUT_S), 0)
    return codes


def write(cluster: Cluster, log: str, *values: bytes | None, **fields: Any) -> list[int]:
    return produce({"bootstrap.servers": cluster.bootstrap()}, log, values, **fields)
