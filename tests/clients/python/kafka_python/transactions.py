"""kafka-python: transactions, and the admin requests about them."""

import sys
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager

from harness import PATIENCE_S, Suite, equal
from kafka import (
    KafkaAdminClient,
    KafkaConsumer,
    KafkaProducer,
    OffsetAndMetadata,
    TopicPartition,
)
from kafka.errors import ProducerFencedError
from transactions import PARTITIONS, POLL_MS, TransactionChecks, commit

from kafka_python import NAME, VERSION

TRANSACTION_TIMEOUT_MS = 450_000


class Reader:
    def __init__(self, address: str, name: str) -> None:
        self.name, self.records = name, []
        self.consumer = KafkaConsumer(
            name,
            bootstrap_servers=address,
            group_id=name,
            auto_offset_reset="earliest",
            enable_auto_commit=False,
            isolation_level="read_committed",
        )

    def poll(self) -> list[tuple[int, bytes]]:
        for records in self.consumer.poll(POLL_MS).values():
            self.records += [(one.partition, one.value) for one in records]
        return self.records

    def committed(self) -> list[int]:
        return [self.consumer.committed(TopicPartition(self.name, at)) for at in PARTITIONS]

    def close(self) -> None:
        self.consumer.close()


class Writer:
    def __init__(self, address: str, name: str) -> None:
        self.name = name
        self.producer = KafkaProducer(
            bootstrap_servers=address,
            transactional_id=name,
            transaction_timeout_ms=TRANSACTION_TIMEOUT_MS,
        )
        self.producer.init_transactions()

    def begin_with(self, value: bytes) -> None:
        self.producer.begin_transaction()
        for at in PARTITIONS:
            self.producer.send(self.name, value, partition=at).get(PATIENCE_S)

    def send_offsets(self, reader: Reader, offset: int) -> None:
        offsets = {
            TopicPartition(self.name, at): OffsetAndMetadata(offset, "", -1) for at in PARTITIONS
        }
        self.producer.send_offsets_to_transaction(offsets, reader.consumer.group_metadata())

    def commit(self) -> None:
        self.producer.commit_transaction()

    def abort(self) -> None:
        self.producer.abort_transaction()

    def is_fenced(self, error: Exception) -> bool:
        return isinstance(error, ProducerFencedError)

    def close(self) -> None:
        self.producer.close()


def wait_for_state(admin: KafkaAdminClient, name: str, state: str) -> None:
    """The time limit of the check ends the wait."""
    while admin.describe_transactions([name])[name].state != state:
        time.sleep(0.05)


class ChecksWithAdmin(TransactionChecks):
    @contextmanager
    def open_transaction(self, check: str) -> Iterator[tuple[KafkaAdminClient, Writer, str]]:
        name = self.create(check)
        with closing(Writer(self.address, name)) as writer:
            commit(writer, b"committed")
            writer.begin_with(b"open")
            with closing(KafkaAdminClient(bootstrap_servers=self.address)) as admin:
                yield admin, writer, name

    def list_transactions(self) -> None:
        with self.open_transaction("list") as (admin, writer, name):
            own = admin.describe_transactions([name])[name].producer_id
            for filters, is_listed in [
                ({}, True),
                ({"state_filters": ["Ongoing"], "producer_id_filters": [own]}, True),
                ({"state_filters": ["Empty"]}, False),
                ({"producer_id_filters": [own + 1]}, False),
                ({"duration_filter_ms": 3_600_000}, False),
            ]:
                listed = sum(admin.list_transactions(**filters).values(), [])
                found = [one for one in listed if one.transactional_id == name]
                equal(found, [(name, own, "Ongoing")] if is_listed else [], f"with {filters}")
            writer.commit()

    def describe_transactions(self) -> None:
        with self.open_transaction("describe") as (admin, writer, name):
            found = admin.describe_transactions([name])[name]
            equal((found.state, found.producer_epoch), ("Ongoing", 0), "state and epoch")
            equal(found.transaction_timeout_ms, TRANSACTION_TIMEOUT_MS, "timeout")
            equal(sorted(found.topic_partitions), [(name, at) for at in PARTITIONS], "partitions")
            assert abs(found.transaction_start_time_ms / 1000 - time.time()) < PATIENCE_S, found
            writer.abort()
            wait_for_state(admin, name, "CompleteAbort")

    def describe_producers(self) -> None:
        with self.open_transaction("producers") as (admin, writer, name):
            own = admin.describe_transactions([name])[name].producer_id
            partition = TopicPartition(name, 0)
            [found] = admin.describe_producers([partition])[partition].active_producers
            equal((found.producer_id, found.last_sequence), (own, 1), "id and sequence")
            equal(
                found.current_transaction_start_offset, 2, "the start after a record and a marker"
            )
            writer.commit()
            wait_for_state(admin, name, "CompleteCommit")
            [found] = admin.describe_producers([partition])[partition].active_producers
            equal(found.current_transaction_start_offset, -1, "the start without a transaction")


if __name__ == "__main__":
    suite = Suite(NAME, VERSION, "transactions")
    ChecksWithAdmin(suite, sys.argv[1], Writer, Reader)
    suite.run()
