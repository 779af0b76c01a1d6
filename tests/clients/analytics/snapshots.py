"""A snapshot gives its own rows or an error, whatever happens to its logs."""

import json
import shutil
import time

from scenario.checks import equal, eventually
from scenario.site import Site
from tiering import kafka
from tiering.log import BACKED_UP, Log

from .cluster import Connection, connect, fails, rows, start, wait_for_files

KEYS = 100
TOTALS = "SELECT count(*), sum(n) FROM latest.stock"
SCHEMA = "--schema=n BIGINT"
SMALL = {**BACKED_UP, "min.cleanable.dirty.ratio": "0.01"}


def stock(site: Site, pyramids: int, **settings: str) -> Log:
    cluster = start(site, pyramids)
    flags = [f"--set={key}={value}" for key, value in {**SMALL, **settings}.items()]
    cluster.run("log", "create", "stock", SCHEMA, *flags)
    (log := Log(cluster, "stock")).wait_in_sync()
    write(log, 1)
    return log


def write(log: Log, number: int, count: int = KEYS, padding: int = 1_000) -> None:
    """With the defaults, the records fill more than a segment."""
    value = json.dumps({"n": number, "padding": "x" * padding})
    records = [kafka.Record(f"k{at}", value, 1_700_000_000_000 + at) for at in range(count)]
    kafka.produce(log.cluster, log.name, records)


def begin(connection: Connection) -> Connection:
    connection.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    equal(rows(connection, TOTALS), [(KEYS, KEYS)])
    return connection


def overwrite_and_compact(log: Log, name: str) -> None:
    def removed() -> float:
        write(log, 2)
        log.wake_cleanup()
        return log.cluster.pyramids[name].metric("pyralog_compacted_records_total")

    eventually(removed, lambda count: count >= 2 * KEYS, "compaction")


def a_compacted_follower_is_not_read(site: Site) -> None:
    log = stock(site, 3, **{"cleanup.policy": "compact"})
    leader = log.leader()
    follower = next(node for node in log.cluster.running() if node.name != leader)
    connection = begin(connect(follower))
    overwrite_and_compact(log, follower.name)
    log.alter({"cleanup.policy": "delete"})
    eventually(
        lambda: json.dumps(follower.request(log.path)),
        lambda it: '"compact"' not in it,
        "the change",
    )
    equal(rows(connection, TOTALS), [(KEYS, KEYS)])


def a_snapshot_outlasts_a_short_compaction(site: Site) -> None:
    """The pin on the leader holds. The other replicas compact, so a new leader refuses."""
    log = stock(site, 3)
    leader = log.leader()
    followers = [node for node in log.cluster.running() if node.name != leader]
    connection = begin(connect(followers[0]))
    log.alter({"cleanup.policy": "compact"})
    for follower in followers:
        overwrite_and_compact(log, follower.name)
    log.alter({"cleanup.policy": "delete"})
    equal(rows(connection, TOTALS), [(KEYS, KEYS)])
    log.cluster.kill(leader)
    log.leader()
    fails("40001", "compaction may have removed", lambda: rows(connection, TOTALS))


def lookups_notice_deleted_records(site: Site) -> None:
    log = stock(site, 1)
    connection = begin(connect(log.cluster.running()[0]))
    kafka.delete_records(log.cluster, log.name, KEYS)
    for condition in ["_key = 'k5'", "_timestamp > '2020-01-01'"]:
        fails(
            "40001", "deleted", lambda: rows(connection, f"SELECT n FROM stock WHERE {condition}")
        )
    times, latest = Log(log.cluster, "times").create({}), "SELECT max(_timestamp) FROM times"
    for age_s in [1, 30, 20]:
        record = kafka.Record("k", "v", int(time.time() - age_s) * 1000)
        kafka.produce(log.cluster, times.name, [record])
    connection = connect(log.cluster.running()[0])
    connection.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    assert rows(connection, latest)
    kafka.delete_records(log.cluster, times.name, 1)
    fails("40001", "deleted", lambda: rows(connection, latest))


def reused_offsets_are_not_read(site: Site) -> None:
    """The only replica returns to an earlier state, while another node has the snapshot."""
    cluster = start(site, 2)
    cluster.run("log", "create", "stock", SCHEMA, "--replication-factor=1")
    write(log := Log(cluster, "stock"), 1)
    node = cluster.pyramids[log.leader()]
    asked = next(other for other in cluster.running() if other != node)
    node.stop()
    shutil.copytree(node.data, site.folder / "older")
    cluster.start(node.name)
    write(log, 1, 5_000, 0)
    connection = connect(asked)
    connection.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    equal(rows(connection, "SELECT sum(n) FROM stock"), [(5_000 + KEYS,)])

    node.stop()
    shutil.rmtree(node.data)
    shutil.move(site.folder / "older", node.data)
    cluster.start_restored(node.name)
    # The last records get no file if they are few. The files must still cover the snapshot.
    write(log, 777, 10_000, 0)
    wait_for_files(log, 5_000 + KEYS)
    for query in [
        "sum(n) FROM stock",
        "count(_value) FROM stock",
        "n FROM stock WHERE _key = 'k500'",
    ]:
        fails("40001", "recovered or restored", lambda: rows(connection, f"SELECT {query}"))


def each_transaction_keeps_its_snapshot(site: Site) -> None:
    log = stock(site, 1)
    connection = connect(log.cluster.running()[0])
    begin(connection).execute("RESET ALL")
    equal(rows(connection, "SHOW transaction_isolation"), [("repeatable read",)])
    connection.execute("COMMIT")
    connection.execute("SET default_transaction_isolation = 'repeatable read'")

    # Both statements come before one Sync.
    with connection.pipeline():
        equal(rows(connection, TOTALS), [(KEYS, KEYS)])
        write(log, 2)
        equal(rows(connection, TOTALS), [(KEYS, KEYS)])
    equal(rows(connection, TOTALS), [(KEYS, 2 * KEYS)])


def a_cursor_warns_before_its_end(site: Site) -> None:
    connection, warnings = connect(start(site).running()[0]), []
    connection.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
    connection.execute("BEGIN; DECLARE c CURSOR FOR SELECT 2.7::int FROM generate_series(1, 2)")
    for expected in [[(2,)], [(2,)], []]:
        equal((rows(connection, "FETCH 1 FROM c"), len(warnings)), (expected, 1))
