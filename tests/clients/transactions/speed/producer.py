"""A producer without timers. Its times exclude the encoding and decoding of messages."""

import socket
import time
import uuid
from collections import Counter
from typing import Any

from kafka.record.default_records import DefaultRecordBatchBuilder
from scenario.checks import TIMEOUT_S, eventually
from security.wire import Codec, Fields, error_codes

VALUE = bytes(1000)


class Connection:
    def __init__(self, host: str, port: int) -> None:
        self.socket = socket.create_connection((host, port), TIMEOUT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.reader = self.socket.makefile("rb")

    def call(self, api: str, version: int, fields: Fields) -> tuple[Any, float]:
        """Returns the response, and its latency in milliseconds."""
        codec = Codec(api, version)
        request = codec.request(fields)
        began = time.perf_counter()
        self.socket.sendall(request)
        frame = self.reader.read(int.from_bytes(self.reader.read(4)))
        took_ms = (time.perf_counter() - began) * 1000
        return codec.response(frame), took_ms

    def measure(self, api: str, version: int, fields: Fields) -> float:
        response, took_ms = self.call(api, version, fields)
        assert not error_codes(response), f"{api}: {response!r:.400}"
        return took_ms

    def repeat(self, api: str, version: int, fields: Fields) -> Any:
        return eventually(
            lambda: self.call(api, version, fields)[0], lambda one: not error_codes(one), api
        )


class Producer:
    """An idempotent producer. `write` and `commit` return milliseconds."""

    def __init__(
        self, address: str, log: str, is_transactional: bool, kip_890: bool = False
    ) -> None:
        host, port = address.split(":")
        self.coordinator = first = Connection(host, int(port))
        self.is_transactional, self.kip_890 = is_transactional, kip_890
        name = uuid.uuid4().hex if is_transactional else None
        self.fields: Fields = {"topicName": log, "transactionalId": name}
        metadata = first.repeat("Metadata", 4, self.fields)
        nodes = {one["NodeId"]: Connection(host, one["Port"]) for one in metadata["Brokers"]}
        partitions = metadata["Topics"][0]["Partitions"]
        self.leaders = {one["PartitionIndex"]: nodes[one["LeaderId"]] for one in partitions}
        if name:
            found = first.repeat("FindCoordinator", 2, {"Key": name, "KeyType": 1})
            self.coordinator = nodes[found["NodeId"]]
        request = {**self.fields, "TransactionTimeoutMs": 60_000}
        self.begin_epoch(self.coordinator.repeat("InitProducerId", 4, request))

    def begin_epoch(self, response: Fields) -> None:
        self.id, self.epoch = response["ProducerId"], response["ProducerEpoch"]
        self.fields.update(
            producerId=self.id, ProducerEpoch=self.epoch, V3AndBelowProducerEpoch=self.epoch
        )
        self.sequences: Counter[int] = Counter()

    def next_batch(self, partition: int) -> Fields:
        session = (self.id, self.epoch, self.sequences[partition])
        self.sequences[partition] += 1
        builder = DefaultRecordBatchBuilder(2, 0, self.is_transactional, *session, 1 << 20)
        builder.append(0, None, None, VALUE, [])
        return {"Index": partition, "Records": bytes(builder.build())}

    def write(self, partitions: list[int]) -> float:
        """Writes a record to each partition, to one leader after the other."""
        took_ms = 0.0
        if self.is_transactional and not self.kip_890:
            request = {**self.fields, "Partitions": partitions}
            took_ms += self.coordinator.measure("AddPartitionsToTxn", 3, request)
        for leader in {self.leaders[at] for at in partitions}:
            batches = [self.next_batch(at) for at in partitions if self.leaders[at] is leader]
            request = {**self.fields, "Acks": -1, "TimeoutMs": 30_000, "PartitionData": batches}
            took_ms += leader.measure("Produce", 12 if self.kip_890 else 9, request)
        return took_ms

    def commit(self) -> float:
        request = {**self.fields, "Committed": True}
        response, took_ms = self.coordinator.call("EndTxn", 5 if self.kip_890 else 3, request)
        assert not error_codes(response), response
        if self.kip_890:
            self.begin_epoch(response)
        return took_ms
