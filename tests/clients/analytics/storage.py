"""The column files of a log are an Iceberg table for pyiceberg."""

from typing import Any

import duckdb
from pyiceberg.table import StaticTable
from scenario.checks import equal, eventually
from scenario.site import Site
from tiering.servers.folder import Folder

from .agreement import compare
from .events import SCHEMA, Events
from .postgres import start

COLUMNS = "_offset, _key, rising, small, ratio, price, city, paid, due, seen, detail"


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
    cluster.wait_for_leaders()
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
