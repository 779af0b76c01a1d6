"""Queries whose tasks run on other nodes."""

from concurrent.futures import ThreadPoolExecutor

from nodes import TIMEOUT_S, Node
from scenario.checks import equal, eventually
from scenario.site import Site
from tiering.cluster import Cluster
from tiering.log import Log
from transactions.clients import idempotent_producer, repeat, transactional_producer

from .agreement import compare
from .cluster import (
    REMOTE_TASKS,
    REPEATED_TASKS,
    Connection,
    connect,
    fails,
    rows,
    start,
)
from .events import Events

RUNNING_TASKS = "pyralog_query_tasks_running"
NUMBERS, COPIES = 30_000, 200
# The output of each task is larger than all buffers between the nodes.
WIDE_ROWS = "SELECT n, md5(n::TEXT || copy) FROM numbers JOIN copies ON n % 1 = copy % 1"
SLOW_COUNT = "SELECT count(*) FROM numbers WHERE md5(repeat(n::TEXT, 1000)) <> ''"
# The first operator that other nodes run, and the query.
STAGES = [
    (
        "AggregateExec",
        "SELECT city || '!', sum(-rising * 2 - small), avg(price), median(ratio) FROM events GROUP BY 1",
    ),
    (
        "AggregateExec",
        "SELECT paid, small, count(*) FILTER (WHERE ratio > 0) FROM events GROUP BY ROLLUP (paid, small)",
    ),
    (
        "AggregateExec",
        "SELECT substr(_key, 1, 1), count(DISTINCT city), max(length(_value)) FROM events GROUP BY 1",
    ),
    (
        "AggregateExec",
        "SELECT date_trunc('day', seen AT TIME ZONE 'Asia/Tokyo'), min(_timestamp) FROM events GROUP BY 1",
    ),
    (
        "AggregateExec",
        "SELECT _value ->> 'city', max(json_text(_value, 'due')) FROM events GROUP BY 1",
    ),
    ("AggregateExec", "SELECT name, count(*) FROM events JOIN names ON small = id GROUP BY 1"),
    (
        "AggregateExec",
        "SELECT count(*) FROM events WHERE _timestamp > now() - INTERVAL '1 day' AND city ILIKE 'o%'",
    ),
    ("SortExec", "SELECT * FROM events ORDER BY ratio, _partition, _offset LIMIT 7"),
    (
        "FilterExec",
        "SELECT _partition, _offset, small, _headers FROM events WHERE small > 3 ORDER BY 1, 2",
    ),
    (None, "SELECT name, count(small) FROM names LEFT JOIN events ON small = id GROUP BY 1"),
    (None, "SELECT count(*) FROM events WHERE ratio > (SELECT avg(ratio) FROM events)"),
    (None, "SELECT count(DISTINCT scarab_id()), max(quote_ident(city)) FROM events WHERE paid"),
    (
        "AggregateExec",
        "SELECT array_agg(DISTINCT small ORDER BY small DESC) FROM events WHERE small > 0",
    ),
    (
        "AggregateExec",
        "SELECT _partition, array_agg(small ORDER BY _offset DESC) FROM events WHERE paid GROUP BY 1",
    ),
]


def append(cluster: Cluster, log: str, partitions: int, schema: str, values: list[bytes]) -> None:
    Log(cluster, log).create({}, partitions=partitions, schema=schema)
    producer = idempotent_producer(cluster.bootstrap())
    for partition in range(partitions):
        for value in values[partition::partitions]:
            producer.produce(log, value, partition=partition)
        equal(producer.flush(TIMEOUT_S), 0)


def wait_until_idle(cluster: Cluster) -> None:
    names = (RUNNING_TASKS, "pyralog_query_memory_bytes")
    eventually(
        lambda: [node.metric(name) for node in cluster.running() for name in names],
        lambda it: not any(it),
        "the end of all tasks",
    )


def stages_change_no_result(site: Site) -> None:
    events, cluster = Events(1, 3, 2_000), start(site, 3, query_distribution_records="100")
    events.create(cluster, {})
    events.append(2_000)
    append(
        cluster,
        "names",
        1,
        "id SMALLINT, name TEXT",
        [b'{"id": %d, "name": "n%d"}' % (n, n) for n in range(10, 30)],
    )
    append(cluster, "unfit", 3, "n INTEGER", [b'{"n": "x"}', b'{"n": 2147483647}'] * 300)
    cluster.settings["query_distribution_records"] = "0"
    asked, reference = cluster.running()[0], cluster.pyramids[cluster.add_pyramids(1)[0]]
    connection, alone = connect(asked), connect(reference)
    for operator, query in STAGES:
        before = asked.metric(REMOTE_TASKS)
        found, expected = rows(connection, query), rows(alone, query)
        compare(query, [(repr(row),) for row in found], [(repr(row),) for row in expected])
        assert found == expected or "GROUP BY" in query, query
        if operator:
            plan = rows(connection, f"EXPLAIN {query}")[-1][1]
            assert "StageExec" in plan and operator in plan.split("StageExec")[1].splitlines()[1], (
                plan
            )
            assert asked.metric(REMOTE_TASKS) > before, query
    equal((asked.metric(REPEATED_TASKS), reference.metric(REMOTE_TASKS)), (0, 0))

    warnings: list[str | None] = []
    connection.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
    equal(rows(connection, "SELECT count(n) FROM unfit"), [(300,)])
    assert "300 values of unfit.n did not fit" in str(warnings), warnings
    assert "tasks_remote=" in str(rows(connection, "EXPLAIN ANALYZE SELECT max(n) FROM unfit"))
    for partition in range(3):
        source = f"FROM unfit WHERE _partition = {partition}"
        fails("22000", "out of the range", lambda: rows(connection, f"SELECT max(n + n) {source}"))
        fails("53200", "limit", lambda: rows(connection, f"SELECT max(repeat('x', n)) {source}"))
    wait_until_idle(cluster)


def failed_tasks_are_repeated_or_reported(site: Site) -> None:
    cluster = start(
        site, 3, query_distribution_records="1000", queries_max="1", column_files="false"
    )
    append(cluster, "numbers", 3, "n BIGINT", [b'{"n": %d}' % n for n in range(NUMBERS)])
    append(cluster, "copies", 1, "copy BIGINT", [b'{"copy": %d}' % n for n in range(COPIES)])
    asked, second, third = cluster.running()
    connection = connect(asked)

    def wait_for_tasks(node: Node) -> None:
        eventually(lambda: node.metric(RUNNING_TASKS), bool, f"the tasks on {node.name}")

    def open_cursor(node: Node) -> Connection:
        """Returns when the tasks of all nodes have sent rows."""
        reader, partitions = connect(node), set[int]()
        reader.execute(f"DECLARE wide CURSOR WITH HOLD FOR {WIDE_ROWS}")
        while len(partitions) < 3:
            assert (found := rows(reader, "FETCH 8192 FROM wide"))
            partitions |= {n % 3 for n, _ in found}
        return reader

    # The third node works for one query, so it refuses the next one.
    reader = open_cursor(second)
    equal(rows(connection, "SELECT count(n) FROM numbers"), [(NUMBERS,)])
    assert (refused := asked.metric(REPEATED_TASKS))
    reader.close()
    wait_until_idle(cluster)

    reader = open_cursor(asked)
    third.stop()
    cluster.start(third.name)
    fails("40001", third.name, lambda: rows(reader, "FETCH ALL FROM wide"))
    Log(cluster, "numbers").wait_in_sync()
    wait_until_idle(cluster)

    refused = asked.metric(REPEATED_TASKS)
    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(rows, connection, SLOW_COUNT)
        wait_for_tasks(second)
        cluster.pause(second.name)
        equal(result.result(2 * TIMEOUT_S), [(NUMBERS,)])
    assert asked.metric(REPEATED_TASKS) > refused
    cluster.resume(second.name)
    wait_until_idle(cluster)


def tasks_hide_open_transactions(site: Site) -> None:
    cluster = start(site, 3, query_distribution_records="100")
    log = Log(cluster, "numbers").create({}, partitions=3, schema="n BIGINT")
    producers = [transactional_producer(cluster.bootstrap(), name) for name in ["open", "ended"]]
    for value, producer in zip([b'{"n": 1000}', b'{"n": 1}'], producers):
        producer.begin_transaction()
        for at in range(900):
            producer.produce(log.name, value, partition=at % 3)
        equal(producer.flush(TIMEOUT_S), 0)
    repeat(producers[1].commit_transaction)
    asked = cluster.running()[0]
    equal(rows(connect(asked), "SELECT sum(n) FROM numbers"), [(900,)])
    assert sum(node.metric(REMOTE_TASKS) for node in cluster.running()), "no other node has read"
