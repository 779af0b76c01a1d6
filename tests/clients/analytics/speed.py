"""Measures SQL on three years' worth of flights, beside DuckDB on Parquet. Each figure is a median."""

import argparse
import csv
import io
import json
import os
import subprocess
import tempfile
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median

import duckdb
from scenario.checks import TIMEOUT_S, equal, eventually
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.site import Site
from scenario.web import send

from .agreement import compare
from .postgres import REMOTE_TASKS, connect, rows, start
from .quota import cpu_quota

DATA = Path(__file__).parents[3] / "examples/data"
YEARS, REPEATS = 3, 10
# Three such nodes fit on two cores.
QUOTA_PERCENT = 50
BEHIND = "SELECT 1 FROM sys.column_files JOIN sys.partitions USING (log, partition) WHERE high - coalesce(end_offset, 0) >= 4096"
QUERIES = {
    "group by": "SELECT origin, carrier, count(*), sum(dep_delay) FROM flights GROUP BY 1, 2",
    "filter": "SELECT count(*) FROM flights WHERE dest = 'SFO' AND arr_delay > 60",
    "top ten": "SELECT carrier, flight, tailnum, origin, dest, time_hour, dep_delay FROM flights "
    "ORDER BY dep_delay DESC NULLS LAST, time_hour LIMIT 10",
}
EXPORT = "SELECT carrier, flight, origin, dest, dep_delay, time_hour FROM flights LIMIT 1000000"


def medians(rounds: int, measures: Mapping[str, Callable[[], float]]) -> dict[str, float]:
    """The measures take turns, so that noise hits all of them."""
    values = [{name: measure() for name, measure in measures.items()} for _ in range(rounds)]
    return {name: median(one[name] for one in values) for name in measures}


def report(title: str, values: Mapping[str, float]) -> None:
    base = next(iter(values.values()))
    print(
        f"{title}:",
        "; ".join(f"{name} {value:.4g} ({value / base:.3f})" for name, value in values.items()),
    )


def growth(counter: Callable[[], float], action: Callable[[], object], repeats: int = 1) -> float:
    before = counter()
    for _ in range(repeats):
        action()
    return (counter() - before) / repeats


def processor_s(cluster: Cluster) -> float:
    return float(sum(node.processor_s() for node in cluster.running()))


def loopback_bytes() -> float:
    return float(Path("/sys/class/net/lo/statistics/tx_bytes").read_text())


def load(site: Site, pyramids: int, flights: Path, last: Path, **settings: str) -> Cluster:
    """The flights of `last` stay outside of the column files."""
    cluster = start(site, pyramids, None, column_files_delay="1m", **settings)
    cluster.run("log", "create", "flights", "--partitions=6", f"--schema=@{DATA}/flights.sql")
    for file in (flights, last):
        cluster.run("produce", "flights", f"--csv={file}", "--key=tailnum", "--null=NA")
        eventually(lambda: cluster.sql(BEHIND), lambda lines: not lines, "the column files")
    return cluster


def measure_queries(
    site: Site, files: list[Path], clusters: Mapping[str, Cluster], rounds: int
) -> None:
    peer, parquet = duckdb.connect(), site.folder / "flights.parquet"
    source = f"read_csv({[str(file) for file in files]}, nullstr = 'NA', types = {{time_hour: 'TIMESTAMP'}})"
    peer.execute(
        f"COPY (FROM {source}) TO '{parquet}' (COMPRESSION zstd); CREATE VIEW flights AS FROM '{parquet}'"
    )
    for title, query in QUERIES.items():
        runs = {
            name: partial(rows, connect(one.running()[0]), query) for name, one in clusters.items()
        }
        measures = {
            "DuckDB": partial(
                growth, time.process_time, lambda: peer.execute(query).fetchall(), REPEATS
            )
        }
        for name, run in runs.items():
            compare(query, run(), peer.execute(query).fetchall())
            measures[name] = partial(
                growth,
                partial(processor_s, clusters[name]),
                run,
                1 if name == "records" else REPEATS,
            )
        report(f"{title}, processor seconds", medians(rounds, measures))
        print(
            f"{title}, MB between three nodes: {growth(loopback_bytes, runs['three nodes'], REPEATS) / 1e6:.2f}"
        )


def measure_distribution(site: Site, flights: Path, rounds: int) -> None:
    """The log has the flights twice, so that other nodes lead more than a million."""
    single, cluster = (
        load(site, count, flights, flights, column_files="false") for count in (1, 3)
    )
    query = QUERIES["group by"]
    alone, together = (partial(rows, connect(one.running()[0]), query) for one in (single, cluster))
    compare(query, together(), alone())
    assert cluster.running()[0].metric(REMOTE_TASKS)
    with ExitStack() as quotas:
        for node in single.running() + cluster.running():
            quotas.enter_context(cpu_quota(node, QUOTA_PERCENT))
        timed = {
            "one node": partial(growth, time.monotonic, alone),
            "three nodes": partial(growth, time.monotonic, together),
        }
        report("group by over records with quotas, seconds", medians(rounds, timed))
    segments = sum(one["bytes"] for one in Log(cluster, "flights").partitions())
    report(
        "group by over records, bytes",
        {"segments": segments, "sent": growth(loopback_bytes, together)},
    )
    single.destroy()
    cluster.destroy()


def measure_export(cluster: Cluster, rounds: int) -> None:
    (node,), body = cluster.running(), json.dumps({"query": EXPORT, "format": "csv"}).encode()
    connection = connect(node)

    def download() -> bytes:
        return send(node.http, "POST", "/v1/sql", body).body

    for title, by_http, by_psycopg in [
        ("received", download, lambda: connection.execute(EXPORT)),
        (
            "as Python rows",
            lambda: list(csv.reader(io.StringIO(download().decode()))),
            lambda: rows(connection, EXPORT),
        ),
    ]:
        actions: dict[str, Callable[[], object]] = {"CSV": by_http, "psycopg": by_psycopg}
        timed = {name: partial(growth, time.monotonic, action) for name, action in actions.items()}
        report(f"a million rows {title}, seconds", medians(rounds, timed))


def measure_produce(site: Site, values: Path, rounds: int) -> None:
    def records_per_s(has_files: str) -> float:
        cluster = start(site, column_files=has_files, column_files_delay="0s")
        cluster.run("log", "create", "flights", "--partitions=6", f"--schema=@{DATA}/flights.sql")
        kcat = ["kcat", "-P", "-b", cluster.bootstrap(), "-t", "flights", "-l", str(values)]
        seconds = growth(
            time.monotonic, lambda: subprocess.run(kcat, check=True, timeout=TIMEOUT_S), 2
        )
        (records,) = cluster.sql("SELECT count(*) / 2 FROM flights")
        equal(
            bool(cluster.sql("SELECT 1 FROM sys.column_files WHERE files > 0")), has_files == "true"
        )
        cluster.destroy()
        return int(records) / seconds

    ways = {
        "without files": partial(records_per_s, "false"),
        "with files": partial(records_per_s, "true"),
    }
    report("produce, records a second", medians(rounds, ways))


def main(site: Site, rounds: int) -> None:
    head, *year = subprocess.check_output(
        ["zstd", "-dc", DATA / "flights-2013.csv.zst"]
    ).splitlines(keepends=True)
    flights, last, values = (
        site.folder / name for name in ("flights.csv", "last.csv", "values.json")
    )
    flights.write_bytes(b"".join([head, *(year * YEARS)[:-1000]]))
    last.write_bytes(b"".join([head, *year[-1000:]]))
    clusters = {
        "one node": (single := load(site, 1, flights, last)),
        "three nodes": load(site, 3, flights, last),
        "records": load(site, 1, flights, last, column_files="false"),
    }
    measure_queries(site, [flights, last], clusters, rounds)
    segments = sum(one["bytes"] for one in Log(single, "flights").partitions())
    report(
        "bytes",
        {
            "segments": segments,
            "column files": int(single.sql("SELECT sum(bytes) FROM sys.column_files")[0]),
        },
    )
    measure_export(single, rounds)
    values.write_bytes(
        b"\n".join(
            value for (value,) in rows(connect(single.running()[0]), "SELECT _value FROM flights")
        )
    )
    for cluster in clusters.values():
        cluster.destroy()
    measure_distribution(site, flights, rounds)
    measure_produce(site, values, rounds)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("--rounds", type=int, default=5)
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        main(Site(given.binary, Path(folder)), given.rounds)
