"""The history and the bounds of an Iceberg table, as pyiceberg reads them."""

import json
import shutil
from collections import Counter
from pathlib import Path
from random import Random
from typing import Any

import duckdb
import pyarrow.parquet
from pyiceberg.manifest import ManifestEntryStatus
from pyiceberg.table import StaticTable
from scenario.checks import TIMEOUT_S, equal, eventually
from scenario.log import TIERED, Log
from scenario.site import Site
from tiering.servers.folder import Folder
from transactions.clients import transactional_producer

from .events import Events
from .postgres import start, wait_for_files
from .storage import read_table

PARTITIONS, STEP = 2, 50
EARLIER_FILES = Path(__file__).parents[3] / "storage/columns/fixtures/v1"
EARLIER_SCHEMA = (
    "b BOOLEAN, s SMALLINT, r REAL, t TEXT, d DATE, at TIMESTAMP, z TIMESTAMPTZ, m DECIMAL(30, 2)"
)


def appended_places(table: Any) -> list[tuple[int, int]]:
    """The partitions and offsets that a stream gets. It skips the snapshots that only rewrite."""
    places, parent = list[tuple[int, int]](), None
    for snapshot in table.snapshots():
        equal(snapshot.parent_snapshot_id, parent)
        parent, operation = snapshot.snapshot_id, snapshot.summary.operation.value
        assert operation in ("append", "replace"), snapshot
        for manifest in snapshot.manifests(table.io) if operation == "append" else []:
            for entry in manifest.fetch_manifest_entry(table.io):
                if (entry.status, entry.snapshot_id) == (ManifestEntryStatus.ADDED, parent):
                    added = pyarrow.parquet.read_table(entry.data_file.file_path).to_pydict()
                    places += zip(added["_log_partition"], added["_offset"])
        equal(table.scan(snapshot_id=parent).to_arrow().num_rows, len(places))
        equal(snapshot.summary["total-records"], str(len(places)))
    return sorted(places)


def check_bounds(table: Any) -> None:
    for file in table.inspect.files().to_pylist():
        columns = pyarrow.parquet.read_table(file["file_path"]).to_pydict()
        for name, metrics in file["readable_metrics"].items():
            if name not in ("_headers", "_scarab_id"):
                values = [value for value in columns[name] if value is not None]
                equal((name, metrics["lower_bound"]), (name, min(values)))
                equal((name, metrics["upper_bound"]), (name, max(values)))
                equal(metrics["value_count"] - metrics["null_value_count"], len(values))
    equal(list(table.scan(row_filter="seen < '2020-01-01T00:00:00'").plan_files()), [])


def appends_have_each_row_once(site: Site) -> None:
    events, cluster = (
        Events(1, PARTITIONS, 5 * STEP),
        start(site, 3, Folder(site.folder), tier_delete_delay="1h"),
    )
    log = events.create(cluster, {"pyralog.iceberg": "true"})
    (location,) = cluster.sql("SELECT DISTINCT iceberg FROM sys.column_files")

    def wait_for_rows() -> None:
        wait_for_table(location, PARTITIONS * events.acknowledged)

    for step in range(4):
        events.append(STEP)
        if step == 2:
            cluster.kill(log.leader())
        wait_for_rows()
    table = StaticTable.from_metadata(location)
    equal(
        appended_places(table), [(one, at) for one in range(PARTITIONS) for at in range(4 * STEP)]
    )
    assert "replace" in table.inspect.snapshots()["operation"].to_pylist()
    check_bounds(table)

    # The builder replaces files that are lost in the bucket.
    for file in table.inspect.files()["file_path"].to_pylist():
        table.io.delete(file)
    events.append(1)
    wait_for_rows()


def snapshots_have_whole_transactions(site: Site) -> None:
    """At most times, some transaction is open in each partition."""
    cluster = start(site, 3, Folder(site.folder), tier_delete_delay="1h")
    table_settings = {"pyralog.iceberg": "true"}
    log = Log(cluster, "events").create(table_settings, partitions=PARTITIONS, schema="id BIGINT")
    (location,) = cluster.sql("SELECT DISTINCT iceberg FROM sys.column_files")
    producers = [transactional_producer(cluster.bootstrap(), name) for name in "abc"]
    random, sent, committed = Random(site.seed), Counter[int](), dict[int, int]()
    ids = dict[int, int]()
    for step in range(150):
        producer = producers[at := random.randrange(len(producers))]
        if at not in ids:
            ids[at] = step
            producer.begin_transaction()
        value = json.dumps({"id": ids[at]})
        producer.produce(log.name, value, partition=random.randrange(PARTITIONS))
        equal(producer.flush(TIMEOUT_S), 0)
        sent[ids[at]] += 1
        if (end := random.randrange(12)) < 3:
            (producer.commit_transaction if end else producer.abort_transaction)(TIMEOUT_S)
            committed.update({ids[at]: sent[ids[at]]} if end else {})
            del ids[at]
        if step == 100:
            cluster.kill(log.leader())
        if step % 15 == 14:
            wait_for_table(location, sum(committed.values()))
    wait_for_table(location, sum(committed.values()))
    for at in ids:
        producers[at].abort_transaction(TIMEOUT_S)

    def paths() -> list[str]:
        return list(StaticTable.from_metadata(location).inspect.files()["file_path"].to_pylist())

    eventually(paths, lambda all_: not any("/partial/" in it for it in all_), "the last files")
    table = StaticTable.from_metadata(location)
    for snapshot in table.snapshots():
        rows = table.scan(snapshot_id=snapshot.snapshot_id).to_arrow()
        found = Counter(rows["id"].to_pylist())
        equal(dict(found), {one: committed.get(one) for one in found})
    places = appended_places(table)
    equal((len(places), len(set(places))), (sum(committed.values()),) * 2)


def files_that_hide_nan_are_replaced(site: Site) -> None:
    """The fixture has 12 rows in 18 offsets, so the rows show which file the table has."""
    cluster = start(site, 1, store := Folder(site.folder))
    log = Log(cluster, "readings").create(TIERED, schema=EARLIER_SCHEMA)
    for value in ["1.5", '"NaN"'] * 9:
        cluster.request("POST", f"{log.path}/records", {"value": f'{{"r": {value}}}'})
    shutil.copytree(EARLIER_FILES, store.root / cluster.prefix / f"logs/{log.number}/table/data/0")
    cluster.restart()
    wait_for_files(log, 18)

    log.alter({"pyralog.iceberg": "true"})
    (location,) = cluster.sql("SELECT iceberg FROM sys.column_files")
    eventually(lambda: read_table(location), lambda it: it and it.num_rows == 18, "a new file")
    (file,) = StaticTable.from_metadata(location).inspect.files()["file_path"].to_pylist()
    equal(
        duckdb.execute("SELECT count(*) FROM read_parquet(?) WHERE r > 2", [file]).fetchall(),
        [(9,)],
    )


def wait_for_table(location: str, rows: int) -> None:
    has_rows = lambda table: table is not None and table.num_rows == rows
    eventually(lambda: read_table(location), has_rows, "the table")
