"""aiokafka: transactions."""

import sys
from typing import Any

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.errors import ProducerFenced
from harness import Suite
from transactions import PARTITIONS, POLL_MS, TransactionChecks

from aio import NAME, VERSION, Loop

run = Loop().run


async def start(kind: type, *topics: str, **settings: object) -> Any:
    """A client must be created inside its event loop."""
    client = kind(*topics, **settings)
    await client.start()
    return client


class Reader:
    def __init__(self, address: str, name: str) -> None:
        self.name, self.records = name, []
        self.consumer = run(
            start(
                AIOKafkaConsumer,
                name,
                bootstrap_servers=address,
                group_id=name,
                auto_offset_reset="earliest",
                enable_auto_commit=False,
                isolation_level="read_committed",
            )
        )

    def poll(self) -> list[tuple[int, bytes]]:
        for records in run(self.consumer.getmany(timeout_ms=POLL_MS)).values():
            self.records += [(one.partition, one.value) for one in records]
        return self.records

    def committed(self) -> list[int]:
        return [run(self.consumer.committed(TopicPartition(self.name, at))) for at in PARTITIONS]

    def close(self) -> None:
        run(self.consumer.stop())


class Writer:
    def __init__(self, address: str, name: str) -> None:
        self.name = name
        self.producer = run(
            start(AIOKafkaProducer, bootstrap_servers=address, transactional_id=name)
        )

    def begin_with(self, value: bytes) -> None:
        run(self.producer.begin_transaction())
        for at in PARTITIONS:
            run(self.producer.send_and_wait(self.name, value, partition=at))

    def send_offsets(self, reader: Reader, offset: int) -> None:
        offsets = {TopicPartition(self.name, at): offset for at in PARTITIONS}
        run(self.producer.send_offsets_to_transaction(offsets, reader.name))

    def commit(self) -> None:
        run(self.producer.commit_transaction())

    def abort(self) -> None:
        run(self.producer.abort_transaction())

    def is_fenced(self, error: Exception) -> bool:
        return isinstance(error, ProducerFenced)

    def close(self) -> None:
        run(self.producer.stop())


if __name__ == "__main__":
    suite = Suite(NAME, VERSION, "transactions")
    TransactionChecks(suite, sys.argv[1], Writer, Reader)
    suite.run()
