"""Column files together with the bucket, restores and transactions."""

import shutil
from typing import Any

import duckdb
from nodes import TIMEOUT_S
from pyiceberg.table import StaticTable
from scenario.checks import equal, eventually
from scenario.site import Site
from tiering.log import TIERED, Log
from tiering.servers.folder import Folder
from transactions.clients import repeat, transactional_producer

from .agreement import compare
from .cluster import ROWS_FROM_FILES, connect, rows, start, wait_for_files
from .events import SCHEMA, Events

COLUMNS = "_offset, _key, rising, small, ratio, price, city, paid, due, seen, detail"
TOTAL = "SELECT sum(rising) FROM events"


def read_table(location: str) -> Any:
    """None before the first version, and if the files of a version were deleted during the read."""
    try:
        return StaticTable.from_metadata(location).scan().to_arrow()
    except FileNotFoundError:
        return None


def a_log_is_an_iceberg_table(site: Site) -> None:
    events, cluster = Events(1, 3, 900), start(site, 3, Folder(site.folder), tier_delete_delay="3s")
    log = events.create(cluster, {"pyralog.iceberg": "true"})
    (location,) = cluster.sql("SELECT DISTINCT iceberg FROM sys.column_files")
    seen = [0]

    def is_current(table: Any, column: str) -> bool:
        if table is None:
            return False
        seen.append(table.num_rows)
        assert seen[-1] >= seen[-2], "the table has lost rows"
        return seen[-1] >= 3 * events.acknowledged and column in table.column_names

    def check(column: str = "rising") -> Any:
        table = eventually(
            lambda: read_table(location), lambda it: is_current(it, column), "the table"
        )
        found = duckdb.from_arrow(table).select(f"_log_partition, {COLUMNS}").fetchall()
        query = f"SELECT _partition, {COLUMNS} FROM events"
        compare(query, found, events.expected(query, f"_offset < {events.acknowledged}"))
        return table

    check()
    events.append(300)
    equal(check()["_headers"][0].as_py(), [{"key": "source", "value": b"test"}])
    cluster.kill(log.leader())
    events.append(300)
    check()
    cluster.run("log", "alter", "events", f"--schema={SCHEMA}, extra INTEGER")
    events.append(300)
    equal(set(check("extra")["extra"].to_pylist()), {1})

    def objects() -> list[str]:
        """A kill can leave an unfinished file in a local bucket. Its name has a `#`."""
        names = cluster.objects(f"{cluster.prefix}logs/{log.number}/table/")
        return [name for name in names if "#" not in name]

    def surplus() -> int:
        (files,) = cluster.sql("SELECT sum(files) FROM sys.column_files")
        return len([it for it in objects() if it.endswith((".parquet", "list.avro"))]) - int(
            files or 0
        )

    eventually(surplus, lambda count: count == 1, "the deletion of old snapshots")
    check()
    is_behind = lambda: "Iceberg" in str(cluster.running()[0].request("/v1/cluster"))
    eventually(is_behind, lambda it: not it, "a status without the table")
    log.alter({"pyralog.iceberg": "false"})
    eventually(objects, lambda it: not it, "the deletion")


def cold_records_keep_their_files(site: Site) -> None:
    events, cluster = Events(1, 1, 5_000), start(site, 3, Folder(site.folder))
    log = events.create(cluster, {**TIERED, "local.retention.bytes": "-1"})
    events.append(5_000)
    wait_for_files(log, 4_096)
    eventually(
        lambda: cluster.objects(f"{cluster.prefix}logs/{log.number}/table/"), bool, "the upload"
    )
    log.alter(TIERED)
    log.wait_cold(800)
    cluster.kill(log.leader())

    def rows_from_files() -> float:
        equal(cluster.sql(TOTAL), [str(events.expected(TOTAL, "true")[0][0])])
        return sum(node.metric(ROWS_FROM_FILES) for node in cluster.running())

    eventually(rows_from_files, lambda count: count >= 4_096, "a read of the files in the bucket")


def a_restore_refuses_later_files(site: Site) -> None:
    """The data directory goes back in time, except for its column files. Their offsets are used again."""
    lost, cluster = Events(1, 1, 5_000), start(site)
    log, (node,), backup = lost.create(cluster, {}), cluster.running(), site.folder / "backup"
    node.stop()
    shutil.copytree(node.data, backup)
    cluster.start(node.name)
    lost.append(5_000)
    wait_for_files(log, 4_096)
    node.stop()
    files = (node.data / "pyramid/columns").rename(site.folder / "columns")
    shutil.rmtree(node.data)
    backup.rename(node.data)
    cluster.settings["column_files"] = "false"
    cluster.start_restored(node.name)
    events = Events(2, 1, 5_000)
    events.create(cluster, {})
    events.append(5_000)
    node.stop()
    files.rename(node.data / "pyramid/columns")
    cluster.settings["column_files"] = "true"
    cluster.start(node.name)
    wait_for_files(log, 4_096)
    equal(rows(connect(node), TOTAL), events.expected(TOTAL, "true"))
    assert node.metric(ROWS_FROM_FILES)


def files_hide_what_the_snapshot_hides(site: Site) -> None:
    """A cursor reaches the last partitions after a later commit has got its column files."""
    cluster = start(site)
    log, (node,) = (
        Log(cluster, "numbers").create({}, partitions=8, schema="n BIGINT"),
        cluster.running(),
    )
    producer = transactional_producer(cluster.bootstrap(), "writer")

    def begin(number: int, counts: list[int]) -> None:
        producer.begin_transaction()
        for partition, count in enumerate(counts):
            for _ in range(count):
                producer.produce(log.name, b'{"n": %d}' % number, partition=partition)
            equal(producer.flush(TIMEOUT_S), 0)

    begin(1, [30_000] * 8)
    repeat(producer.commit_transaction)
    begin(2, [2_000] * 8)
    repeat(producer.abort_transaction)
    begin(3, [6_000] * 8)
    wait_for_files(log, 25_000)
    connection = connect(node)
    connection.execute("DECLARE slow CURSOR WITH HOLD FOR SELECT n FROM numbers")
    repeat(producer.commit_transaction)
    wait_for_files(log, 38_000)
    found = rows(connection, "FETCH ALL FROM slow")
    equal((len(found), set(found)), (240_000, {(1,)}))
    equal(
        rows(connection, "SELECT n, count(*) FROM numbers GROUP BY n ORDER BY n"),
        [(1, 240_000), (3, 48_000)],
    )
    assert node.metric(ROWS_FROM_FILES) >= 288_000
