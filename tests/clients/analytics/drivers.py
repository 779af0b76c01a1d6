"""Values and sessions through psycopg, psycopg2 and asyncpg."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal

import asyncpg
import psycopg
import psycopg2
from scenario.checks import TIMEOUT_S, equal, eventually
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.node import Node
from scenario.site import Site
from transactions.clients import idempotent_producer

from .postgres import connect, fails, rows, start, url

VALUES = [
    *[None, True, -32_768, 2**31 - 1, -(2**63), 0.1, 1e300, float("-inf")],
    *[Decimal("-12345678901234567890.000100"), Decimal("1E+3"), Decimal("0.00")],
    *["", "'; SELECT $1 -- \\ 東京", b"\x00\xff\\", date(1, 1, 1), time(23, 59, 59, 10)],
    *[datetime(9999, 12, 31, 1, 2, 3, 400), datetime(1969, 12, 31, 23, 59, 59, 1, UTC)],
    *[
        timedelta(days=-2, seconds=3, microseconds=4),
        [1, None, 3],
        [b"\\", b""],
        [date(2024, 2, 29)],
    ],
]
ENDLESS = "SELECT max(value % 7) FROM generate_series(1, 1000000000000000)"


def numbers(site: Site, **settings: str) -> tuple[Cluster, Node]:
    cluster = start(site, 1, None, **settings)
    Log(cluster, "numbers").create({}, partitions=1, schema="n INTEGER")
    producer = idempotent_producer(cluster.bootstrap())
    for n in [*range(9), 2**40]:
        producer.produce("numbers", b'{"n": %d}' % n, f"k{n}", headers=[("h", b"v")])
    equal(producer.flush(TIMEOUT_S), 0)
    return cluster, cluster.running()[0]


def values_keep_their_types(site: Site) -> None:
    cluster, node = numbers(site)
    connection, texts = connect(node), ["NULL", None, "", 'a "b", {c}\\']
    for is_binary, placeholder in [(False, "%b"), (True, "%t")]:
        cursor = connection.cursor(binary=is_binary)
        for value in VALUES:
            equal(cursor.execute(f"SELECT {placeholder}", [value]).fetchall(), [(value,)])
        equal(cursor.execute(f"SELECT {placeholder}::text[]", [texts]).fetchall(), [(texts,)])
        headers = cursor.execute(f"SELECT _headers FROM numbers WHERE _key = {placeholder}", ["k1"])
        equal(headers.fetchall(), [([{"key": "h", "value": "v"}],)])
    for condition, parameter, expected in [
        ("n = ANY(%s)", [1, 2], 2),
        ("n = ANY(%s)", [], 0),
        ("text(_key) = ANY(%s)", ["k1", "k2", "x"], 2),
        ("n <> ALL(%s)", [1, 2], 7),
        ("n < %s", "10", 9),
        ("_key = %s", b"k3", 1),
        ("_key IN (%s, '\\x6b32')", "\\x6b31", 2),
        ("_key LIKE %s", "k1%", 2),
        ("_value ->> %s = '4'", "n", 1),
        ("_timestamp > now() - %s", timedelta(hours=1), 10),
        ("_timestamp < %s", datetime(2200, 1, 1, tzinfo=UTC), 10),
        ("'a_\\b' LIKE %s ESCAPE '/'", "/a/_\\_", 10),
    ]:
        for cursor in (connection.cursor(), psycopg2.connect(url(node)).cursor()):
            cursor.execute(f"SELECT count(*) FROM numbers WHERE {condition}", [parameter])
            equal((condition, cursor.fetchall()), (condition, [(expected,)]))
    asyncio.run(asyncio.wait_for(prepared_statements_follow_the_schema(cluster, node), TIMEOUT_S))
    texts_are_converted_for_windows(node)
    for invalid in (b"SELECT nothing", b"SELECT $1 +"):
        equal(
            connection.pgconn.prepare(b"early", invalid, [23] * invalid.count(b"$")).status,
            psycopg.pq.ExecStatus.FATAL_ERROR,
        )


def texts_are_converted_for_windows(node: Node) -> None:
    connection = psycopg.connect(url(node), autocommit=True, client_encoding="WIN1252")
    for is_binary, value in [(False, "%b"), (True, "%t")]:
        query = f"SELECT upper({value} || 'ö€') AS \"größe\", {value}::text[], 'é'::bytea"
        found = connection.cursor(binary=is_binary).execute(query, ["é", ["ß"]])
        equal(found.fetchall(), [("ÉÖ€", ["ß"], "é".encode())])
        equal(found.description and found.description[0].name, "größe")
    with connection.cursor().copy("COPY (SELECT '€' AS ä) TO STDOUT CSV HEADER") as copy:
        equal(b"".join(copy), "ä\n€\n".encode("cp1252"))
    fails("22P05", "UTF8", lambda: rows(connection, "SELECT chr(26481)"))
    connection.execute("SET client_encoding = 'utf-8'")
    equal(rows(connection, "SELECT chr(26481)"), [("東",)])


async def prepared_statements_follow_the_schema(cluster: Cluster, node: Node) -> None:
    """asyncpg lets the server infer all types, and keeps its statements."""
    query = "SELECT n FROM numbers WHERE _offset > $1 ORDER BY _offset LIMIT $2"
    async with asyncpg.create_pool(url(node), min_size=1, max_size=1) as pool:
        equal([row["n"] for row in await pool.fetch(query, 7, 5)], [8, None])
        cluster.run("log", "alter", "numbers", "--schema=n BIGINT")
        equal([row["n"] for row in await pool.fetch(query, 7, 5)], [8, 2**40])
        async with pool.acquire() as connection, connection.transaction():
            equal(
                [row["n"] async for row in connection.cursor(query, 0, 6, prefetch=2)],
                [*range(1, 7)],
            )


def sessions_outlive_errors(site: Site) -> None:
    _, node = numbers(site, queries_max="1")
    connection, warnings = connect(node), []
    connection.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
    for state, words, statement in [
        ("42P01", "did you mean numbers", "SELECT * FROM numbrs"),
        ("42703", "nothing", "SELECT nothing FROM numbers"),
        ("42601", "cannot be read", "SELECT (1"),
        ("22000", "not supported", "SELECT to_char(now(), 'J')"),
        ("25006", "only reads", "DELETE FROM numbers"),
        ("22000", "zero", "SELECT 1 / n FROM numbers"),
        ("53200", "limit", "SELECT repeat('x', 1500000000)"),
        ("0A000", "READ COMMITTED", "BEGIN ISOLATION LEVEL SERIALIZABLE"),
        ("0A000", "always 'public'", "SET search_path = latest"),
        ("57014", "longer than", f"SET LOCAL statement_timeout = '200ms'; {ENDLESS}"),
    ]:
        fails(state, words, lambda: connection.execute(statement))
    equal(rows(connection, "SHOW statement_timeout"), [("0",)])
    equal(rows(connection, "SELECT sum(n) FROM numbers"), [(36,)])
    assert "did not fit INTEGER" in str(warnings), warnings

    def wait_for_running(count: int) -> None:
        eventually(
            lambda: node.metric("pyralog_queries_running"), lambda it: it == count, "the queries"
        )

    with ThreadPoolExecutor(1) as pool:
        wait_for_running(0)
        cancelled = pool.submit(fails, "57014", "cancelled", lambda: connection.execute(ENDLESS))
        wait_for_running(1)
        connection.cancel_safe()
        cancelled.result(TIMEOUT_S)

    wait_for_running(0)
    leaving = connect(node)
    leaving.pgconn.send_query(ENDLESS.encode())
    wait_for_running(1)
    leaving.close()
    wait_for_running(0)

    # An unread cursor has the only permit, until another query needs it.
    with connection.transaction(), connection.cursor("unread") as cursor:
        cursor.execute("SELECT * FROM generate_series(1, 1000000000) WHERE value > %s", [0])
        equal(len(cursor.fetchmany(3)), 3)
        equal(rows(connect(node), "SELECT 1"), [(1,)])
        connection.execute("SET LOCAL statement_timeout = '200ms'")
        fails("57014", "longer than", cursor.fetchall)
