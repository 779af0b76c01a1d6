"""Flights in a tiered log and in a log that is not tiered, on three Pyramids."""

import csv
import json
import time
from pathlib import Path

import zstandard
from scenario.checks import equal, equal_lines, eventually
from scenario.cluster import Cluster
from scenario.log import TIERED, Log, folder_bytes
from scenario.site import Site

from .. import kafka
from ..servers.s3 import S3

DATA = Path(__file__).resolve().parents[4] / "examples/data"
PARTITIONS = 3
FIRST_MS = int(time.time() - 3600) * 1000
QUERIES = [
    "SELECT carrier, count(*), sum(dep_delay), max(time_hour) FROM {} GROUP BY 1 ORDER BY 1",
    "SELECT _offset, _timestamp, _value FROM {} WHERE _key = 'N14228' ORDER BY 1",
    "SELECT _partition, _offset, dest FROM {} WHERE _offset BETWEEN 500 AND 520 ORDER BY 1, 2",
    "SELECT count(*), min(_offset), min(_timestamp) FROM {}",
]


def read_flights(file: str) -> list[kafka.Record]:
    """JSON objects with the aircraft as the key."""

    def document(row: dict[str, str]) -> str:
        known = ((name, text) for name, text in row.items() if text != "NA")
        fields = {name: int(text) if text.lstrip("-").isdigit() else text for name, text in known}
        return json.dumps(fields, separators=(",", ":"))

    with zstandard.open(DATA / file, "rt") as lines:
        rows = enumerate(csv.DictReader(lines))
        return [kafka.Record(row["tailnum"], document(row), FIRST_MS + at) for at, row in rows]


def compare(file: str, site: Site) -> None:
    cluster = Cluster(site, 3, S3(site.folder), tier_interval="1s").start()
    flights = read_flights(file)
    fields = {"partitions": PARTITIONS, "schema": (DATA / "flights.sql").read_text()}
    # A segment has about a hundredth of a partition, or the smallest size.
    size = str(max(len(flights), int(TIERED["segment.bytes"])))
    settings = {**TIERED, "segment.bytes": size, "local.retention.bytes": size}
    tiered = Log(cluster, "tiered").create(settings, **fields)
    plain = Log(cluster, "plain").create({}, **fields)
    for log in [tiered, plain]:
        kafka.produce(cluster, log.name, flights)
    tiered.wait_cold(len(flights) // PARTITIONS // 15)
    # A clean stop writes the records that are only in the WAL to their segments.
    cluster.restart()
    compare_disks(tiered, plain, file)
    compare_keys(tiered, plain, flights)
    equal(compare_records(tiered, plain), len(flights))

    [added] = cluster.add_pyramids(1)
    cluster.run("node", "replace", "pyramid-1", "--with", added)
    with cluster.expecting_outages():
        eventually(
            tiered.partitions,
            lambda all_: any(one["leader"] == added for one in all_),
            "the new leader",
        )
        for log in [tiered, plain]:
            log.wait_in_sync()
    compare_keys(tiered, plain, flights)
    equal(compare_records(tiered, plain), len(flights))
    tiered.verify()
    cluster.pyramids[added].stop()
    assert tiered.disk_bytes(added) < plain.disk_bytes(added) / 10


def compare_disks(tiered: Log, plain: Log, file: str) -> None:
    small, large = eventually(
        lambda: (tiered.disk_bytes(), plain.disk_bytes()),
        lambda sizes: sizes[0] < sizes[1] / 10,
        "a tenth on the disks",
    )
    wal = sum(folder_bytes(node.data / "pyramid/wal") for node in tiered.cluster.running())
    states = tiered.cluster.get("/v1/backup")["partitions"]
    bucket = sum(one["bytes"] or 0 for one in states if one["log"] == tiered.name)
    print(
        f"{file}: partition folders of three nodes {small / 1e6:.1f} of {large / 1e6:.1f} MB "
        f"({small / large:.1%}), WAL files of all logs {wal / 1e6:.0f} MB, bucket {bucket / 1e6:.1f} MB"
    )


def compare_records(tiered: Log, plain: Log) -> int:
    """Returns the number of records."""
    cluster, count = tiered.cluster, 0
    for partition in range(PARTITIONS):
        lines = kafka.kcat(cluster, tiered.name, partition=partition)
        equal_lines(lines, kafka.kcat(cluster, plain.name, partition=partition))
        count += len(lines)
    for query in QUERIES:
        equal_lines(cluster.sql(query.format(tiered.name)), cluster.sql(query.format(plain.name)))
    return count


def compare_keys(tiered: Log, plain: Log, flights: list[kafka.Record]) -> None:
    """Samples aircraft by the time of their last flight, so that most have only cold records."""
    newest = {flight.key: flight for flight in flights}
    by_age = sorted(newest.values(), key=lambda flight: flight.timestamp_ms)
    for flight in by_age[:: len(by_age) // 20]:
        equal(tiered.value(flight.key), flight.value)
        found, expected = (
            log.cluster.run("get", log.name, flight.key, "--all", "-o", "value")
            for log in [tiered, plain]
        )
        equal(found, expected)
    equal(tiered.value("no-aircraft"), None)
