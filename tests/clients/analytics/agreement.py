"""Generated queries have the results of DuckDB, wherever their rows come from."""

import os
from collections import Counter
from random import Random

from scenario.checks import equal, eventually
from scenario.cluster import STEADY
from scenario.site import Site
from transactions.background import repeating

from . import queries
from .events import Events
from .postgres import (
    REMOTE_TASKS,
    ROWS_FROM_FILES,
    Connection,
    connect,
    rows,
    rows_or_none,
    start,
    wait_for_files,
)

# See `tests/effort`.
QUERIES = 50 if "PYRALOG_SOAK" in os.environ or os.environ.get("PYRALOG_FULL") == "1" else 15
PARTITIONS = 3
# A scan of whole partitions runs on their leaders. With a condition on offsets, it often stays on one node.
DISTRIBUTED_RECORDS = "7000"
# The offsets that a query sees, as a condition for DuckDB, and the end of its shortest partition.
SNAPSHOT = """
    SELECT string_agg('_partition = ' || p || ' AND _offset BETWEEN ' || low || ' AND ' || high, ' OR ') AS visible,
        min(high) + 1 AS shortest, min(low) AS log_start, count(*) AS partitions
    FROM (SELECT _partition AS p, min(_offset) AS low, max(_offset) AS high FROM events GROUP BY 1)
"""


def compare(
    query: str, found: list[tuple[object, ...]], expected: list[tuple[object, ...]]
) -> None:
    surplus, missing = Counter(found) - Counter(expected), Counter(expected) - Counter(found)
    assert not surplus and not missing, f"{query}\nsurplus {surplus}\nmissing {missing}"


def all_ways_agree(site: Site) -> None:
    seed = site.seed
    events = Events(seed, PARTITIONS, 9_000)
    for pyramids in (1, 3):
        cluster = start(
            site, pyramids, None, query_distribution_records=DISTRIBUTED_RECORDS, **STEADY
        )
        log = events.create(cluster, {})
        events.append(8_500)
        wait_for_files(log, 4_400)
        events.append(500)
        for has_files in (True, False):
            if not has_files:
                cluster.restart(column_files="false")
            connections, random = [connect(node) for node in cluster.running()], Random(seed)
            for number in range(QUERIES):
                query, connection = queries.query(random), connections[number % pyramids]
                compare(query, rows(connection, query), events.expected(query, "true"))
            assert all(
                bool(node.metric(ROWS_FROM_FILES)) == has_files for node in cluster.running()
            )
            equal(any(node.metric(REMOTE_TASKS) for node in cluster.running()), pyramids > 1)
        cluster.destroy()


class Checker:
    """Each query also returns its own snapshot, which must have all acknowledged records."""

    def __init__(self, seed: int, events: Events, connection: Connection) -> None:
        self.random, self.events, self.connection = Random(seed), events, connection
        self.checked = self.failed = self.log_start = 0

    def check(self) -> None:
        query, acknowledged = queries.query(self.random), self.events.acknowledged
        both = f"SELECT * FROM ({SNAPSHOT}) s LEFT JOIN (SELECT true AS is_row, * FROM ({query})) q ON true"
        if (found := rows_or_none(self.connection, both)) is None:
            self.failed += 1
            return
        visible, shortest, self.log_start, partitions = found[0][:4]
        assert shortest >= acknowledged and partitions == PARTITIONS, (visible, acknowledged)
        compare(query, [row[5:] for row in found if row[4]], self.events.expected(query, visible))
        self.checked += 1

    def wait_for_queries(self) -> None:
        wanted = self.checked + 8
        eventually(lambda: self.checked, lambda count: count >= wanted, "further queries")


def faults_change_no_result(site: Site) -> None:
    seed = site.seed
    events, cluster = (
        Events(seed, PARTITIONS, 25_000),
        start(site, 3, query_distribution_records=DISTRIBUTED_RECORDS),
    )
    log = events.create(cluster, {"segment.bytes": "200000", "retention.bytes": "1500000"})
    events.append(8_000)
    wait_for_files(log, 4_000)
    asked, *others = Random(seed).sample(cluster.running(), 3)
    checker = Checker(seed, events, connect(asked))
    with cluster.expecting_outages():
        with (
            repeating(0.3, lambda: events.append(150), log.wake_cleanup),
            repeating(0, checker.check),
        ):
            for node in others:
                checker.wait_for_queries()
                cluster.kill(node.name)
                checker.wait_for_queries()
                cluster.start_pyramids(node.name)
                log.wait_in_sync()
            checker.wait_for_queries()
    assert (
        checker.log_start > 0
        and asked.metric(ROWS_FROM_FILES) > 0
        and asked.metric(REMOTE_TASKS) > 0
    )
    print(f"       faults-{seed}: {checker.checked} queries checked, {checker.failed} failed")
