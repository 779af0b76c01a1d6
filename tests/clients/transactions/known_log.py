"""A log with one partition that remembers the outcome of each record, and checks all readers."""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum
from itertools import takewhile
from typing import Self

from confluent_kafka import Message, Producer
from scenario.checks import TIMEOUT_S, equal, equal_lines, eventually
from scenario.cluster import Cluster, error_of
from scenario.log import Log
from tiering import kafka

from .clients import idempotent_producer, read_all, transactional_producer

Outcome = Enum("Outcome", "OPEN COMMITTED ABORTED")


@dataclass
class Written:
    offset: int
    key: str
    value: str | None
    outcome: Outcome


def lines(records: Iterable[Written]) -> list[str]:
    return [f"{one.offset},{one.value or ''}" for one in records]


class KnownLog(Log):
    def __init__(self, cluster: Cluster, name: str, value_bytes: int = 0) -> None:
        super().__init__(cluster, name)
        self.value_bytes = value_bytes
        self.records: list[Written] = []

    def write(self, *keys: str) -> None:
        """Appends records outside of any transaction."""
        producer = idempotent_producer(self.cluster.bootstrap())
        self.append(producer, self.with_values(keys), Outcome.COMMITTED)

    def with_values(self, keys: Iterable[str]) -> list[tuple[str, str]]:
        numbered = enumerate(keys, len(self.records))
        return [(key, f"{key}-{at}".ljust(self.value_bytes, ".")) for at, key in numbered]

    def append(
        self, producer: Producer, pairs: Iterable[tuple[str, str | None]], outcome: Outcome
    ) -> list[Written]:
        sent = list(pairs)
        reports: list[Message] = []
        for key, value in sent:
            producer.produce(self.name, value, key, on_delivery=lambda _, one: reports.append(one))
        producer.flush(TIMEOUT_S)
        equal([report.error() for report in reports], [None] * len(sent))
        written = [Written(one.offset() or 0, *pair, outcome) for one, pair in zip(reports, sent)]
        self.records += written
        return written

    def committed(self) -> list[Written]:
        return [one for one in self.records if one.outcome == Outcome.COMMITTED]

    def stable(self) -> list[Written]:
        """The committed records before the first open transaction."""
        decided = takewhile(lambda one: one.outcome != Outcome.OPEN, self.records)
        return [one for one in decided if one.outcome == Outcome.COMMITTED]

    def wait_for_markers(self) -> None:
        """EndTxn may be answered before its markers are written."""
        end = next((one.offset for one in self.records if one.outcome == Outcome.OPEN), "high")
        query = f"SELECT stable = {end}, stable, high FROM sys.partitions WHERE log = '{self.name}'"
        eventually(
            lambda: self.cluster.sql(query), lambda rows: "true" in rows[0], f"stable = {end}"
        )

    def check(self) -> None:
        self.check_sql()
        self.wait_for_markers()
        self.check_scans()
        self.check_keys()

    def check_sql(self) -> None:
        """An open transaction does not delay SQL."""
        committed, sql = self.committed(), self.cluster.sql
        scan = f"SELECT _offset, _value FROM {self.name}"
        equal_lines(sql(f"{scan} ORDER BY _offset"), lines(committed))
        equal(sql(f"SELECT count(*) FROM {self.name}"), [str(len(committed))])
        equal_lines(sql(f"{scan} ORDER BY _offset DESC LIMIT 1"), lines(committed[-1:]))
        keys = {one.key for one in self.records}
        by_key = f"{scan} WHERE _key IN ({', '.join(map(repr, keys))}) ORDER BY _offset"
        equal_lines(sql(by_key), lines(committed))

    def check_scans(self) -> None:
        stable = self.stable()
        fetched = read_all(self.cluster.bootstrap(), [self.name], 1)
        equal_lines([f"{one.offset},{one.value}" for one in fetched], lines(stable))
        equal_lines([f"{one['offset']},{one['value'] or ''}" for one in self.read()], lines(stable))
        printed = self.cluster.run("consume", self.name, "--until-end").splitlines()
        equal_lines(printed, [one.value or "" for one in stable])
        if aborted := [one.offset for one in self.records if one.outcome == Outcome.ABORTED]:
            start = aborted[len(aborted) // 2]
            found = [
                int(line.split()[0]) for line in kafka.kcat(self.cluster, self.name, str(start))
            ]
            equal(found, [one.offset for one in stable if one.offset > start])

    def check_keys(self) -> None:
        for key in {one.key for one in self.records}:
            versions = [one for one in reversed(self.committed()) if one.key == key]
            equal((key, self.value(key)), (key, versions[0].value if versions else None))
            path = f"{self.path}/keys/{key}?all=true&limit=10000"
            found = self.cluster.request("GET", path, accept="key-not-found")
            offsets = [] if error_of(found) else [one["offset"] for one in found]
            equal((key, offsets), (key, [one.offset for one in versions]))


class Writer:
    """A transactional producer for a known log. Its first record begins a transaction."""

    def __init__(self, log: KnownLog, name: str) -> None:
        self.log, self.producer = log, transactional_producer(log.cluster.bootstrap(), name)
        self.open: list[Written] = []

    def write(self, *keys: str) -> Self:
        return self.append(self.log.with_values(keys))

    def delete(self, key: str) -> Self:
        return self.append([(key, None)])

    def append(self, pairs: Iterable[tuple[str, str | None]]) -> Self:
        if not self.open:
            self.producer.begin_transaction()
        self.open += self.log.append(self.producer, pairs, Outcome.OPEN)
        return self

    def commit(self) -> None:
        self.producer.commit_transaction(TIMEOUT_S)
        self.decide(Outcome.COMMITTED)

    def abort(self) -> None:
        self.producer.abort_transaction(TIMEOUT_S)
        self.decide(Outcome.ABORTED)

    def decide(self, outcome: Outcome) -> None:
        while self.open:
            self.open.pop().outcome = outcome


def interleave(first: Writer, second: Writer, repeats: int = 1) -> None:
    """Each writer commits once and aborts once, between records of the other and plain ones."""
    for winner, loser in [(first, second), (second, first)]:
        loser.write(*["shared", "aborted"] * repeats)
        winner.write(*["shared", "committed"] * repeats)
        first.log.write(*["plain"] * repeats)
        winner.write("shared").commit()
        loser.write("shared").delete("committed").abort()
