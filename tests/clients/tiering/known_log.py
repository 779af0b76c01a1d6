"""A log with one partition that remembers what was written, and checks reads against that."""

import os
import time

from scenario.checks import equal, equal_lines
from scenario.cluster import Cluster
from scenario.log import Log

from . import kafka

VALUE_BYTES = 1000


class KnownLog(Log):
    def __init__(self, cluster: Cluster, name: str) -> None:
        super().__init__(cluster, name)
        self.start = 0
        # The index is the offset.
        self.records: list[kafka.Record] = []

    @property
    def end(self) -> int:
        return len(self.records)

    def write(self, count: int) -> None:
        """Timestamps rise by 1 ms for each record, and end about now."""
        after_ms = self.records[-1].timestamp_ms if self.records else 0
        first_ms = max(after_ms + 1, int(time.time() * 1000) - count)
        records = [
            kafka.Record(f"key-{self.end + at}", os.urandom(VALUE_BYTES // 2).hex(), first_ms + at)
            for at in range(count)
        ]
        kafka.produce(self.cluster, self.name, records)
        self.records += records

    def wait_uploaded(self) -> None:
        self.wait_backup(lambda one: one["uploaded_end"] == self.end, f"offset {self.end}")

    def delete_before(self, offset: int) -> None:
        kafka.delete_records(self.cluster, self.name, offset)
        self.start = offset

    def expect_as(self, name: str, cluster: Cluster | None = None) -> "KnownLog":
        """Another log that must have the current records of this log."""
        other = KnownLog(cluster or self.cluster, name)
        other.start, other.records = self.start, self.records[:]
        return other

    def lines(self, start: int) -> list[str]:
        records = enumerate(self.records[start:], start)
        return [f"{offset} {one.timestamp_ms} {one.key} {one.value}" for offset, one in records]

    def check_from(self, offset: int) -> None:
        equal_lines(kafka.kcat(self.cluster, self.name, str(offset)), self.lines(offset))

    def check(self) -> None:
        """Reads by offset, by time, by key and with SQL."""
        expected = self.lines(self.start)
        equal_lines(kafka.kcat(self.cluster, self.name), expected)
        early = self.start + len(expected) // 3
        by_time = kafka.kcat(self.cluster, self.name, f"s@{self.records[early].timestamp_ms}")
        equal_lines(by_time, self.lines(early))
        for offset in [self.start, early, self.end - 1]:
            record = self.records[offset]
            equal(self.value(record.key), record.value)
            equal(self.read(f"from_time={record.timestamp_ms}&limit=1")[0]["offset"], offset)
        for offset in [self.start - 1, self.end]:
            equal(self.value(f"key-{offset}"), None)
        columns = "_offset, CAST(_timestamp AS BIGINT), _key, _value"
        rows = self.cluster.sql(f'SELECT {columns} FROM "{self.name}" ORDER BY _offset')
        equal_lines([row.replace(",", " ") for row in rows], expected)
