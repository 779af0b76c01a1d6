"""The route for pages of records, on a log with gaps and unordered timestamps."""

from random import Random
from typing import Any

from nodes import TIMEOUT_S
from scenario.checks import equal, eventually
from scenario.site import Site
from tiering.cluster import Cluster, error_of
from tiering.log import Log
from transactions.clients import repeat, transactional_producer

from .data import START_MS

# The records of each transaction, and whether it commits.
TRANSACTIONS = [
    (70, False),
    (400, True),
    (5000, False),
    (1, True),
    (9, False),
    (2, True),
    (130, True),
    (900, False),
]
PAGES_MAX = 12


def pages_have_each_record_once(site: Site) -> None:
    cluster, random = Cluster(site, None), Random(1)
    log = Log(cluster, "events").create({}, partitions=4)
    producer = transactional_producer(cluster.bootstrap(), "writer")
    for count, commits in TRANSACTIONS:
        producer.begin_transaction()
        for _ in range(count):
            producer.produce(
                "events",
                "€" * 500 if commits else "",
                partition=random.choice([0, 0, 0, 1, 3]),
                timestamp=START_MS + random.randrange(99),
            )
        equal(producer.flush(TIMEOUT_S), 0)
        assert cluster.get(f"{log.path}/page")["offsets_pending"] >= count
        repeat(producer.commit_transaction if commits else producer.abort_transaction)
    expected = eventually(log.read, lambda records: len(records) == 533, "the commits")
    forward = read_pages(log, "from", "end", "offsets_after", 0)
    backward = read_pages(log, "newest=true&before", "start", "offsets_before", 10**9)
    equal(places(forward), places(expected))
    equal(places(backward[::-1]), places(expected))
    equal({record["value"] for record in forward}, {"€" * 341})
    for query, cause in [
        ("from=1.2", "one for each"),
        ("before=-1", "one offset"),
        ("partitions=0-4294967295", "at most 64"),
        ("partitions=4", "0 to 3"),
    ]:
        assert (
            cause in error_of(cluster.request_once("GET", f"{log.path}/page?{query}"))["message"]
        ), query


def read_pages(log: Log, bound: str, cursor: str, rest: str, position: object) -> list[Any]:
    records = []
    for _ in range(PAGES_MAX):
        page = log.cluster.get(f"{log.path}/page?{bound}={position}")
        records += page["records"]
        position = page[cursor]
        if not page[rest]:
            return records
        equal(len(page["records"]), 50)
    raise AssertionError("the pages do not end")


def places(records: list[Any]) -> list[tuple[int, int]]:
    """The order within each partition stays."""
    return sorted(
        ((one["partition"], one["offset"]) for one in records), key=lambda place: place[0]
    )
