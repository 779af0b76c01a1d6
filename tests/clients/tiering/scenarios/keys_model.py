"""Lookups, SQL and Kafka reads agree with a model of the keys while Pyramids fail.

Each copy compacts by itself, so the model cannot tell how many records a compacted log has. The
number can even rise with a new leader. The seed fixes records and faults, but not their timing.
"""

import json
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from random import Random
from typing import NamedTuple

from scenario.checks import eventually, note
from scenario.cluster import Cluster, error_of
from scenario.log import BACKED_UP, TIERED, Log
from scenario.site import Site

from .. import kafka
from ..servers.folder import Folder

KEYS = [f"key-{number}" for number in range(200)]
# Rare keys stay deleted until their tombstones expire, and have their last records in the bucket.
WEIGHTS = [1 / rank for rank in range(1, len(KEYS) + 1)]
LOOKUPS = 20
COMPACTED = {**BACKED_UP, "cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.1"}
EXPIRING = {**COMPACTED, "delete.retention.ms": "10000"}
FAULTS = ["kill", "stop", "pause"]
# This is how kcat prints the value of a tombstone.
TOMBSTONE = "NULL"


class Row(NamedTuple):
    offset: int
    key: str
    value: str


def live(rows: list[Row]) -> list[Row]:
    """The last record of each key that is not deleted."""
    last = {row.key: row for row in rows}
    return sorted(row for row in last.values() if row.value != TOMBSTONE)


class ModelledLog(Log):
    def __init__(self, site: Site, cluster: Cluster, name: str, settings: dict[str, str]) -> None:
        super().__init__(cluster, name)
        self.site, self.random = site, Random(f"{site.seed} {name}")
        self.is_compacted = "cleanup.policy" in settings
        self.keeps_tombstones = "delete.retention.ms" not in settings
        # The index is the offset.
        self.written: list[Row] = []
        self.create(settings, replication_factor=3)
        self.last_seen = self.leadership()

    def leadership(self) -> tuple[str, int]:
        [partition] = eventually(self.partitions, lambda all_: all_[0]["epoch"], "an epoch")
        return partition["leader"], partition["epoch"]

    def write(self) -> None:
        records = []
        for key in self.random.choices(KEYS, WEIGHTS, k=self.random.randint(100, 300)):
            value = None if self.random.random() < 0.3 else self.random.randbytes(300).hex()
            records.append(kafka.Record(key, value, int(time.time() * 1000)))
            self.written.append(Row(len(self.written), key, value or TOMBSTONE))
        kafka.produce(self.cluster, self.name, records)

    def fail(self, problem: str, found: list[Row]) -> None:
        """Saves the model and the read first, because the cluster may no longer answer."""
        for name, rows in [("written", self.written), ("found", found)]:
            lines = "".join(json.dumps(row) + "\n" for row in rows)
            (self.site.folder / f"{self.name}-{name}.jsonl").write_text(lines)
        text = f"seed {self.site.seed}, log {self.name}, leader and epoch {self.last_seen}"
        note(f"{text}: {problem}")
        raise AssertionError(f"{text}: {problem}\nnow: {self.partitions()}")

    def compare(self, what: str, found: list[Row], expected: list[Row]) -> None:
        def only(these: list[Row], those: list[Row]) -> list[str]:
            rows = sorted(set(these) - set(those))[:20]
            return [f"{row.key}@{row.offset}={row.value:.8}" for row in rows]

        if found != expected:
            self.fail(
                f"{what} has {len(found)} rows, expected {len(expected)} in the order of offsets; "
                f"missing {only(expected, found)}, surplus {only(found, expected)}",
                found,
            )

    def compare_scan(self, what: str, found: list[Row]) -> None:
        """Compaction may remove only what does not change the state of a key."""
        expected = self.written
        if self.is_compacted:
            last = {row.key: row for row in self.written}
            kept = set(found) & set(self.written)
            needed = last.values() if self.keeps_tombstones else live(self.written)
            expected = sorted({*kept, *(last[row.key] for row in kept), *needed})
        self.compare(what, found, expected)

    def select(self, source: str) -> list[Row]:
        lines = self.cluster.sql(f"SELECT _offset, _key, _value FROM {source} ORDER BY _offset")
        fields = (line.split(",") for line in lines)
        return [Row(int(offset), key, value or TOMBSTONE) for offset, key, value in fields]

    def check_keys(self, keys: list[str]) -> None:
        found = []
        for key in keys:
            answer = self.cluster.request("GET", f"{self.path}/keys/{key}", accept="key-not-found")
            if not error_of(answer):
                found.append(Row(answer[0]["offset"], answer[0]["key"], str(answer[0]["value"])))
        expected = [row for row in live(self.written) if row.key in keys]
        self.compare("get by key", sorted(found), expected)
        source = f"latest.{self.name} WHERE _key IN {tuple(keys)}"
        self.compare("SQL by key", self.select(source), expected)

    def check_latest(self) -> None:
        self.compare("SQL's latest", self.select(f"latest.{self.name}"), live(self.written))

    def check_state(self) -> None:
        """The order is random, so that a fault can interrupt each kind of read."""
        keys = self.random.sample(KEYS, LOOKUPS)
        checks: list[Callable[[], object]] = [lambda: self.check_keys(keys), self.check_latest]
        # A consumer that changes to another copy can rightly miss an expired tombstone.
        if self.keeps_tombstones:
            checks.append(self.check_kafka)
        self.random.shuffle(checks)
        for check in checks:
            check()

    def check_kafka(self) -> list[Row]:
        fields = (line.split(" ") for line in kafka.kcat(self.cluster, self.name))
        rows = [Row(int(offset), key, value) for offset, _, key, value in fields]
        self.compare_scan("the Kafka read", rows)
        return rows

    def check_scans(self) -> int:
        """Returns the number of records, which can only fall under one leader."""
        self.last_seen = self.leadership()
        before = self.check_kafka()
        count = int(self.cluster.sql(f"SELECT count(*) FROM {self.name}")[0])
        after = self.select(self.name)
        self.compare_scan("the SQL scan", after)
        counts = f"Kafka read {len(before)}, count(*) {count}, SQL scan {len(after)}"
        note(f"{self.name} at {self.last_seen}: written {len(self.written)}, {counts}")
        least, most = len(after), len(before)
        if self.is_compacted and self.leadership() != self.last_seen:
            note(f"the leader of {self.name} changed between the reads")
            least, most = len(live(self.written)), len(self.written)
        if not least <= count <= most:
            differing = [f"{row.key}@{row.offset}" for row in sorted(set(before) ^ set(after))]
            self.fail(f"{counts}; in only one read: {differing[:20]}", before)
        return count


def take_away(cluster: Cluster, name: str, fault: str) -> None:
    {"kill": cluster.kill, "stop": cluster.stop, "pause": cluster.pause}[fault](name)


def reads_agree(site: Site) -> None:
    note(f"seed {site.seed}")
    random = Random(site.seed)
    cluster = Cluster(site, 3, Folder(site.folder)).start()
    logs = compacted, expiring, tiered = [
        ModelledLog(site, cluster, name, settings)
        for name, settings in [("compacted", COMPACTED), ("expiring", EXPIRING), ("tiered", TIERED)]
    ]

    works = [ModelledLog.check_state, ModelledLog.write]
    rounds = [(fault, work) for fault in FAULTS for work in works]
    random.shuffle(rounds)
    with cluster.expecting_outages():
        for fault, work in rounds:
            for log in logs:
                log.write()
                if random.random() < 0.5:
                    log.wake_cleanup()
            victim = random.choice(logs).leader()
            with ThreadPoolExecutor() as pool:
                clients = [pool.submit(work, log) for log in logs]
                time.sleep(random.uniform(0, 0.3))
                take_away(cluster, victim, fault)
                for log in logs:
                    log.leader()
                # A client may be waiting for the paused node.
                if fault == "pause":
                    cluster.resume(victim)
                for client in clients:
                    client.result()
            for log in logs:
                log.check_scans()
                log.write()
            if fault != "pause":
                cluster.start_pyramids(victim)
            for log in logs:
                log.check_state()
                log.wait_in_sync()

    tiered.wait_cold(local_records_max=len(tiered.written) // 2)
    for log in compacted, expiring:
        eventually(log.check_scans, lambda count: count < len(log.written), "a compaction")
    cluster.restart()
    for log in logs:
        log.check_keys(KEYS)
        log.check_scans()
