"""Joins of large logs, whose rows travel between all nodes."""

from concurrent.futures import ThreadPoolExecutor

from nodes import TIMEOUT_S
from scenario.checks import equal, eventually
from scenario.site import Site
from tiering.log import Log

from .agreement import compare
from .cluster import REPEATED_TASKS, connect, fails, rows, start
from .distribution import RUNNING_TASKS, append, wait_until_idle
from .events import Events

# DataFusion divides a join by its keys if both sides have more than 131,072 rows.
NUMBERS = 135_000
PAIRS = "events a {} JOIN events b ON a.rising = b.rising + 7 AND a.small < b.small"
LARGE_PAIRS = "numbers a {} JOIN numbers b ON a.n = b.n * 2"
KINDS = ("", "LEFT", "RIGHT", "FULL")
QUERIES = [
    *(f"SELECT a.city, b.price FROM {PAIRS.format(kind)}" for kind in KINDS),
    *(f"SELECT count(*), sum(a.n), sum(b.n) FROM {LARGE_PAIRS.format(kind)}" for kind in KINDS),
    f"SELECT a.city, b.paid, count(*) FROM {PAIRS.format('')} GROUP BY ROLLUP (a.city, b.paid)",
    f"SELECT a.n % 50, count(DISTINCT b.n % 7) FROM {LARGE_PAIRS.format('')} GROUP BY 1 ORDER BY 1",
    f"SELECT a.n, b.n FROM {LARGE_PAIRS.format('')} ORDER BY a.n DESC LIMIT 5 OFFSET 2",
    f"SELECT count(*) FROM (SELECT a.n FROM {LARGE_PAIRS.format('')} LIMIT 9000) few",
    f"SELECT city, sum(b.n) FROM {LARGE_PAIRS.format('')} JOIN events ON a.n = rising GROUP BY 1",
    "SELECT ratio FROM events WHERE NOT EXISTS (SELECT 1 FROM numbers WHERE n * 3 = rising)",
    "SELECT count(*) FROM events WHERE paid OR EXISTS (SELECT 1 FROM numbers WHERE n = small)",
    "SELECT city, small FROM events INTERSECT SELECT lower(city), small + 9 FROM events",
    "SELECT count(*) FROM events a JOIN events b USING (rising) WHERE a.ratio * 2 > 1e9",
    f"SELECT a.n % 5, md5(string_agg(b.n::TEXT, ',' ORDER BY -b.n)) FROM {LARGE_PAIRS.format('')} GROUP BY 1 ORDER BY 1",
    "SELECT b.paid, count(*) FROM numbers FULL JOIN (SELECT * FROM events WHERE small = 3) b ON n = rising GROUP BY 1, small",
    "SELECT _key, seen FROM latest.events",
]
# The filter makes the right side small, so the planner may choose a join without a shuffle.
FILTERED_JOIN = "SELECT b.paid, count(*) FROM numbers a LEFT JOIN events b ON n = rising AND small = 3 GROUP BY 1, small"
WIDE_ROWS = "SELECT md5(a.n::TEXT || b.n) FROM numbers a JOIN numbers b ON a.n / 30 = b.n / 30"
SLOW_COUNT = "SELECT count(*) FROM numbers a JOIN numbers b ON a.n = b.n AND md5(repeat((a.n + b.n)::TEXT, 300)) <> ''"


def shuffles_change_no_result(site: Site) -> None:
    events, cluster = Events(1, 3, 2_000), start(site, 3, query_distribution_records="100")
    events.create(cluster, {})
    events.append(2_000)
    append(cluster, "numbers", 3, "n BIGINT", [b'{"n": %d}' % n for n in range(NUMBERS)])
    append(cluster, "unfit", 3, "n INTEGER", [b'{"n": "x"}', b'{"n": 2147483647}'] * 300)
    events.duckdb.execute(f"CREATE TABLE numbers AS FROM range({NUMBERS}) t (n)")
    asked, second, third = cluster.running()
    connection = connect(asked)
    for query in QUERIES:
        plan = rows(connection, f"EXPLAIN {query}")[-1][1]
        assert "ShuffleExec" in plan.split("HashJoinExec")[0], plan
        found, expected = rows(connection, query), events.expected(query, "true")
        compare(query, found, expected)
        assert found == expected or "ORDER BY" not in query, query
        equal((query, asked.metric(REPEATED_TASKS)), (query, 0))
    compare(FILTERED_JOIN, rows(connection, FILTERED_JOIN), events.expected(FILTERED_JOIN, "true"))

    warnings: list[str | None] = []
    connection.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
    unfit = "FROM unfit a LEFT JOIN numbers b ON a.n = b.n"
    equal(rows(connection, f"SELECT count(a.n), count(b.n) {unfit}"), [(300, 0)])
    assert "300 values of unfit.n did not fit" in str(warnings), warnings
    fails("22000", "out of the range", lambda: rows(connection, f"SELECT a.n + a.n {unfit}"))
    # Only the last record of a partition overflows. So one input of the shuffle fails, on each node in turn.
    for partition in range(3):
        last = f"a._partition = {partition} AND a.n >= {NUMBERS - 3}"
        key = f"a.n * CASE WHEN {last} THEN {2**62} ELSE 1 END"
        query = f"SELECT count(*) FROM numbers a JOIN numbers b ON {key} = b.n"
        fails("22000", "out of the range", lambda: rows(connection, query))
    wait_until_idle(cluster)

    connection.execute(f"DECLARE wide CURSOR WITH HOLD FOR {WIDE_ROWS}")
    assert rows(connection, "FETCH 1 FROM wide")
    third.stop()
    cluster.start(third.name)
    fails("40001", third.name, lambda: rows(connection, "FETCH ALL FROM wide"))
    Log(cluster, "numbers").wait_in_sync()
    wait_until_idle(cluster)

    repeated = asked.metric(REPEATED_TASKS)
    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(rows, connection, SLOW_COUNT)
        eventually(lambda: second.metric(RUNNING_TASKS), bool, "the shuffle")
        cluster.kill(second.name)
        equal(result.result(TIMEOUT_S), [(NUMBERS,)])
    assert asked.metric(REPEATED_TASKS) > repeated
    wait_until_idle(cluster)


def a_skewed_shuffle_spills(site: Site) -> None:
    """One node gets all 36 MiB of the left side, and a query may use 32 MiB."""
    cluster = start(site, 3, query_distribution_records="100", query_memory="64MiB")
    values = [b'{"n": %d, "one": 1, "pad": "%0280d"}' % (n, n) for n in range(NUMBERS)]
    append(cluster, "wide", 3, "n BIGINT, one BIGINT, pad TEXT", values)
    asked = cluster.running()[0]
    query = "SELECT count(*), max(length(a.pad || b.pad)) FROM wide a JOIN wide b ON a.one = b.n"
    equal(rows(connect(asked), query), [(NUMBERS, 560)])
    equal(asked.metric("pyralog_queries_spilled_total"), 1)
