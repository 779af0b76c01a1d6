"""What every client must be able to do with transactions.

The topic, the group and the transactional id of a check have the same name.
"""

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from typing import Any, Protocol

from confluent import create_topic
from harness import Suite, equal

PARTITIONS = range(2)
POLL_MS = 200
ADMIN_FEATURES = ["list-transactions", "describe-transactions", "describe-producers"]


class Reader(Protocol):
    """A consumer with `read_committed`."""

    def poll(self) -> list[tuple[int, bytes]]:
        """Returns partition and value of all records since its start."""

    def committed(self) -> list[int]: ...

    def close(self) -> None: ...


class Writer(Protocol):
    """A transactional producer."""

    def begin_with(self, value: bytes) -> None:
        """Begins a transaction, and returns when each partition has stored the value."""

    def send_offsets(self, reader: Any, offset: int) -> None: ...

    def commit(self) -> None: ...

    def abort(self) -> None: ...

    def is_fenced(self, error: Exception) -> bool: ...

    def close(self) -> None: ...


def commit(writer: Writer, value: bytes) -> None:
    writer.begin_with(value)
    writer.commit()


def expect(reader: Reader, *values: bytes) -> None:
    """The time limit of the check ends the wait."""
    while len(records := reader.poll()) < len(values) * len(PARTITIONS):
        pass
    for partition in PARTITIONS:
        equal([value for at, value in records if at == partition], list(values), "values")


class TransactionChecks:
    def __init__(
        self,
        suite: Suite,
        address: str,
        writer: Callable[[str, str], Writer],
        reader: Callable[[str, str], Reader],
    ) -> None:
        self.prefix, self.address, self.writer, self.reader = suite.client, address, writer, reader
        suite.add_all(self)
        for feature in ADMIN_FEATURES:
            if not hasattr(self, feature.replace("-", "_")):
                suite.not_offered(feature)

    def create(self, check: str) -> str:
        name = f"{self.prefix}-transaction-{check}"
        create_topic(self.address, name, len(PARTITIONS))
        return name

    @contextmanager
    def clients(self, name: str) -> Iterator[tuple[Writer, Reader]]:
        with closing(self.writer(self.address, name)) as writer:
            with closing(self.reader(self.address, name)) as reader:
                yield writer, reader

    def transaction_commit(self) -> None:
        with self.clients(self.create("commit")) as (writer, reader):
            commit(writer, b"first")
            writer.begin_with(b"second")
            expect(reader, b"first")
            writer.commit()
            expect(reader, b"first", b"second")

    def transaction_abort(self) -> None:
        with self.clients(self.create("abort")) as (writer, reader):
            commit(writer, b"before")
            writer.begin_with(b"aborted")
            expect(reader, b"before")
            writer.abort()
            expect(reader, b"before")
            commit(writer, b"after")
            expect(reader, b"before", b"after")

    def transaction_fenced(self) -> None:
        name = self.create("fenced")
        with self.clients(name) as (old, reader):
            old.begin_with(b"old")
            with closing(self.writer(self.address, name)) as new:
                new.begin_with(b"new")
                try:
                    old.commit()
                except Exception as error:
                    assert old.is_fenced(error), repr(error)
                else:
                    raise AssertionError("the old producer has committed")
                new.commit()
            expect(reader, b"new")

    def transaction_restart(self) -> None:
        name, values = self.create("restart"), [b"first", b"second", b"third"]
        for value in values:
            with closing(self.writer(self.address, name)) as writer:
                commit(writer, value)
        with closing(self.reader(self.address, name)) as reader:
            expect(reader, *values)

    def transaction_offsets(self) -> None:
        with self.clients(self.create("offsets")) as (writer, reader):
            commit(writer, b"input")
            expect(reader, b"input")
            for offset, end in [(1, writer.commit), (3, writer.abort)]:
                writer.begin_with(b"output")
                writer.send_offsets(reader, offset)
                end()
                # The next transaction begins only after the markers of this one.
                commit(writer, b"next")
                equal(reader.committed(), [1] * len(PARTITIONS), "committed offsets")
