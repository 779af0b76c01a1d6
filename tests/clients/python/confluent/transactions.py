"""confluent-kafka: transactions."""

import sys

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from harness import PATIENCE_S, Suite, equal
from transactions import PARTITIONS, POLL_MS, TransactionChecks

from confluent import NAME, VERSION


class Reader:
    def __init__(self, address: str, name: str) -> None:
        self.name, self.records = name, []
        settings = {"auto.offset.reset": "earliest", "enable.auto.commit": False}
        self.consumer = Consumer({"bootstrap.servers": address, "group.id": name, **settings})
        self.consumer.subscribe([name])

    def poll(self) -> list[tuple[int, bytes]]:
        for message in self.consumer.consume(100, POLL_MS / 1000):
            assert not message.error(), message.error()
            self.records.append((message.partition(), message.value()))
        return self.records

    def committed(self) -> list[int]:
        partitions = [TopicPartition(self.name, at) for at in PARTITIONS]
        return [one.offset for one in self.consumer.committed(partitions, PATIENCE_S)]

    def close(self) -> None:
        self.consumer.close()


class Writer:
    def __init__(self, address: str, name: str) -> None:
        self.name = name
        self.producer = Producer(
            {"bootstrap.servers": address, "transactional.id": name, "log_level": 0}
        )
        self.producer.init_transactions(PATIENCE_S)

    def begin_with(self, value: bytes) -> None:
        errors = []
        self.producer.begin_transaction()
        for at in PARTITIONS:
            self.producer.produce(
                self.name, value, partition=at, on_delivery=lambda error, _: errors.append(error)
            )
        self.producer.flush(PATIENCE_S)
        equal(errors, [None] * len(PARTITIONS), "delivery errors")

    def send_offsets(self, reader: Reader, offset: int) -> None:
        offsets = [TopicPartition(self.name, at, offset) for at in PARTITIONS]
        group = reader.consumer.consumer_group_metadata()
        self.producer.send_offsets_to_transaction(offsets, group, PATIENCE_S)

    def commit(self) -> None:
        self.producer.commit_transaction(PATIENCE_S)

    def abort(self) -> None:
        self.producer.abort_transaction(PATIENCE_S)

    def is_fenced(self, error: Exception) -> bool:
        return isinstance(error, KafkaException) and error.args[0].code() == KafkaError._FENCED

    def close(self) -> None:
        del self.producer


if __name__ == "__main__":
    suite = Suite(NAME, VERSION, "transactions")
    TransactionChecks(suite, sys.argv[1], Writer, Reader)
    suite.run()
