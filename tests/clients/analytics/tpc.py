"""Checks and measures the queries of TPC-H and TPC-DS beside DuckDB and stock DataFusion, and a large join."""

import argparse
import math
import os
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from decimal import Decimal
from functools import partial
from importlib import import_module
from pathlib import Path

import duckdb
from scenario.checks import equal, eventually
from scenario.cluster import Cluster
from scenario.site import Site

from .postgres import REPEATED_TASKS, Row, connect, rows, start
from .quota import cpu_quota
from .speed import BEHIND, QUOTA_PERCENT, growth, medians, processor_s, report

GENERATORS = {"tpch": "dbgen(sf = 0.2)", "tpcds": "dsdgen(sf = 0.1)"}
LARGE_ROWS = 100_000
JOINED_LOGS = {
    "orders": "SELECT (hash(n) >> 1)::BIGINT AS id, 'region ' || n % 25 AS region FROM range(3000000) t (n)",
    "payments": "SELECT (hash(n * 7919 % 3000000) >> 1)::BIGINT AS id, n % 1000 AS amount FROM range(6000000) t (n)",
}
JOIN = "SELECT region, count(*), sum(amount) FROM orders JOIN payments USING (id) GROUP BY 1"


def load(site: Site, peer: duckdb.DuckDBPyConnection, nodes: int, **settings: str) -> Cluster:
    """A cluster with a log for each table of the peer."""
    cluster = start(site, nodes, None, column_files_delay="12s", **settings)
    for (table,) in peer.execute("SHOW TABLES").fetchall():
        file, columns = site.folder / "rows.json", peer.execute(f"DESCRIBE {table}").fetchall()
        ((count,),) = peer.execute(f"COPY {table} TO '{file}'").fetchall()
        schema = ", ".join(f"{name} {kind}" for name, kind, *_ in columns)
        partitions = f"--partitions={6 if count >= LARGE_ROWS else 1}"
        cluster.run(
            "log", "create", table, partitions, "--replication-factor=1", f"--schema={schema}"
        )
        cluster.run("produce", table, f"--json={file}")
    eventually(lambda: cluster.sql(BEHIND), lambda lines: not lines, "the column files")
    return cluster


def is_number(value: object) -> bool:
    return isinstance(value, int | float | Decimal)


def check(title: str, found: list[Row], expected: list[Row]) -> None:
    """Quotients of decimals have fewer digits than in DuckDB."""
    key = lambda row: [(1, round(float(it), 1)) if is_number(it) else (0, str(it)) for it in row]
    equal((title, len(found)), (title, len(expected)))
    for ours, theirs in zip(sorted(found, key=key), sorted(expected, key=key)):
        for one, other in zip(ours, theirs, strict=True):
            are_numbers = is_number(one) and is_number(other)
            is_close = are_numbers and math.isclose(one, other, rel_tol=1e-6, abs_tol=0.011)
            assert is_close or one == other, (title, ours, theirs)


def measure_suite(site: Site, suite: str, nodes: int, rounds: int) -> None:
    peer, stock = duckdb.connect(), import_module("datafusion").SessionContext()
    (extension,) = Path(duckdb.__file__).parents[1].rglob(f"{suite}.duckdb_extension")
    peer.execute(f"LOAD '{extension}'; CALL {GENERATORS[suite]}")
    peer.execute(
        "SET integer_division = true; SET default_null_order = 'nulls_last_on_asc_first_on_desc'"
    )
    cluster = load(site, peer, nodes, query_distribution_records="1000")
    for (table,) in peer.execute("SHOW TABLES").fetchall():
        file = site.folder / f"{table}.parquet"
        peer.execute(f"COPY {table} TO '{file}' (COMPRESSION zstd); DROP TABLE {table}")
        peer.execute(f"CREATE VIEW {table} AS FROM '{file}'")
        stock.register_parquet(table, str(file))
    connection, totals, joins = connect(cluster.running()[0]), dict[str, float](), Counter[bool]()
    for number, query in peer.execute(f"FROM {suite}_queries()").fetchall():
        ours, theirs = partial(rows, connection, query), lambda: peer.execute(query).fetchall()
        check(f"{suite} {number}", ours(), peer.execute(query).fetchall())
        joins.update(places_of_joins(rows(connection, f"EXPLAIN {query}")[-1][1]))
        measures = {
            "DuckDB": partial(growth, time.process_time, theirs),
            "Pyralog": partial(growth, partial(processor_s, cluster), ours),
        }
        if suite == "tpch":
            measures["DataFusion"] = partial(
                growth, time.process_time, lambda: stock.sql(query).collect()
            )
        report(f"{suite} {number}, processor seconds", times := medians(rounds, measures))
        totals = {name: totals.get(name, 0) + seconds for name, seconds in times.items()}
    report(f"{suite}, processor seconds", totals)
    print(f"{suite}: {joins[True]} of {joins.total()} joins run on several nodes")
    equal(cluster.running()[0].metric(REPEATED_TASKS), 0)
    cluster.destroy()


def places_of_joins(plan: str) -> list[bool]:
    """For each join, true if it runs in tasks."""
    places, above = [], list[str]()
    for line in plan.splitlines():
        above[(len(line) - len(line.lstrip())) // 2 :] = [line.split(":")[0].strip()]
        if above[-1].endswith("JoinExec"):
            places.append("StageExec" in above or "ShuffleExec" in above)
    return places


def peak_memory_mb(cluster: Cluster) -> float:
    """The most memory that the join takes on one node."""
    with ThreadPoolExecutor(1) as pool:
        query, samples = pool.submit(rows, connect(cluster.running()[0]), JOIN), [0.0]
        while not wait([query], 0.02).done:
            samples += [node.metric("pyralog_query_memory_bytes") for node in cluster.running()]
        query.result()
    return max(samples) / 1e6


def measure_join(site: Site, rounds: int) -> None:
    peer = duckdb.connect()
    for table, query in JOINED_LOGS.items():
        peer.execute(f"CREATE TABLE {table} AS {query}")
    clusters = {
        name: load(site, peer, nodes, query_memory="2GiB")
        for name, nodes in [("one node", 1), ("three nodes", 3)]
    }
    runs = {name: partial(rows, connect(it.running()[0]), JOIN) for name, it in clusters.items()}
    with ExitStack() as quotas:
        for name, cluster in clusters.items():
            check(name, runs[name](), peer.execute(JOIN).fetchall())
            for node in cluster.running():
                quotas.enter_context(cpu_quota(node, QUOTA_PERCENT))
        timed = {name: partial(growth, time.monotonic, run) for name, run in runs.items()}
        report("join with quotas, seconds", medians(rounds, timed))
        sampled = {name: partial(peak_memory_mb, cluster) for name, cluster in clusters.items()}
        report("join, MB on the fullest node", medians(rounds, sampled))
    for cluster in clusters.values():
        equal(cluster.running()[0].metric(REPEATED_TASKS), 0)
        cluster.destroy()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--nodes", type=int, default=1, help="for the queries of the two suites")
    parser.add_argument("--part", choices=[*GENERATORS, "join"], action="append")
    given = parser.parse_args()
    for part in given.part or [*GENERATORS, "join"]:
        with tempfile.TemporaryDirectory() as folder:
            if part == "join":
                measure_join(Site(given.binary, Path(folder)), given.rounds)
            else:
                measure_suite(Site(given.binary, Path(folder)), part, given.nodes, given.rounds)
