"""Tools that read the catalog of PostgreSQL."""

import subprocess

import adbc_driver_postgresql.dbapi as adbc
import connectorx
import pandas
import sqlalchemy
from scenario.checks import TIMEOUT_S, equal
from scenario.log import Log
from scenario.node import Node
from scenario.site import Site

from .events import Events
from .postgres import connect, rows, start, url

RECORDS = 120


def node_with_events(site: Site) -> tuple[Node, Events]:
    cluster, events = start(site), Events(1, 1, RECORDS)
    events.create(cluster, {})
    events.append(RECORDS)
    Log(cluster, "Shop.orders-eu").create({}, schema='"Net price" DOUBLE')
    return cluster.running()[0], events


def psql_describes_logs(site: Site) -> None:
    node, _ = node_with_events(site)
    failures = []
    for command, expected in [
        (r"\d", "public|events|table|pyralog"),
        (r"\dt+", "public|Shop.orders-eu|table"),
        (r"\d events", "price|numeric(12,2)|||"),
        (r"\d+ events", "_offset|bigint||not null|"),
        (r'\d "Shop.orders-eu"', "Net price|double precision"),
        (r"\d latest.events", "seen|timestamp without time zone"),
        (r"\d+ sys.logs", "name|text"),
        (r"\dv sys.*", "sys|partitions|view"),
        (r"\dn+", "latest|pyralog"),
        (r"\l", "pyralog|pyralog|UTF8"),
        (r"\du", "analyst"),
        (r"\df", "(0 rows)"),
        (r"\dx", "(0 rows)"),
        (r"\di", ""),
        (r"\copy (SELECT count(*) FROM events) TO STDOUT CSV HEADER", "count\n120"),
        (
            "SELECT _offset FROM events ORDER BY 1 OFFSET 3 ROWS FETCH FIRST 2 ROWS ONLY",
            "3\n4\n(2 rows)",
        ),
        ("SHOW TABLES", "public|events"),
        ("DESCRIBE events", "price|DECIMAL(12, 2)"),
        ("EXPLAIN SELECT max(small) FROM events", "PartitionScanExec"),
        (
            "SELECT 1; SELECT count(*), count(*) FROM log.events ORDER BY count",
            "count|count\n120|120",
        ),
        ("SELECT count(*) FROM pg_index", "count\n0"),
    ]:
        words = ["psql", url(node), "--no-psqlrc", "--no-align", "--command", command]
        ended = subprocess.run(words, capture_output=True, text=True, timeout=TIMEOUT_S)
        if ended.returncode or expected not in ended.stdout:
            failures.append(f"{command}: {ended.stderr!r} {ended.stdout!r}")
    assert not failures, "\n".join(failures)


def arrow_clients_read_logs(site: Site) -> None:
    """Both use binary COPY. polars reads through either of them."""
    node, events = node_with_events(site)
    expected = events.expected(
        "SELECT city, small, ratio, seen FROM events ORDER BY _offset", "true"
    )
    query = "SELECT * FROM events ORDER BY _offset"
    with adbc.connect(url(node)) as connection, connection.cursor() as cursor:
        cursor.execute(query)
        tables = [
            cursor.fetch_arrow_table(),
            connectorx.read_sql(url(node), query, return_type="arrow"),
        ]
    for table in tables:
        found = table.select(["city", "small", "ratio", "seen"]).to_pylist()
        equal([tuple(row.values()) for row in found], expected)


def pandas_reads_logs(site: Site) -> None:
    node, events = node_with_events(site)
    for driver in ("psycopg", "psycopg2"):
        engine = sqlalchemy.create_engine(url(node).replace(":", f"+{driver}:", 1))
        inspector = sqlalchemy.inspect(engine)
        equal(sorted(inspector.get_table_names()), ["Shop.orders-eu", "events"])
        equal(inspector.get_schema_names(), ["information_schema", "latest", "public", "sys"])
        frame = pandas.read_sql_table("events", engine)
        equal(
            [(len(frame), frame["ratio"].sum())],
            events.expected("SELECT count(*), sum(ratio) FROM events", "true"),
        )
        table = sqlalchemy.Table(
            "events", sqlalchemy.MetaData(), schema="latest", autoload_with=engine
        )
        equal(str(table.c.price.type), "NUMERIC(12, 2)")
        query = sqlalchemy.select(table.c._offset).where(
            table.c.city.in_(["Oslo", "東京"]), table.c.small > 3
        )
        found = pandas.read_sql(query.order_by(table.c._offset).limit(5), engine)
        same = "SELECT _offset FROM events WHERE city IN ('Oslo', '東京') AND small > 3 ORDER BY 1 LIMIT 5"
        equal(list(found.itertuples(index=False)), events.expected(same, "true"))


def statements_of_grafana_work(site: Site) -> None:
    """The statements have the forms that Grafana's query builder and its macros send."""
    node, events = node_with_events(site)
    connection, path = connect(node), "string_to_array(current_setting('search_path'),',')"
    in_path = f"""quote_ident(table_schema) IN (
        SELECT CASE WHEN trim(s[i]) = '"$user"' THEN user ELSE trim(s[i]) END
        FROM generate_series(array_lower({path},1), array_upper({path},1)) as i, {path} s)"""
    connection.execute("-- ping")
    equal(
        rows(connection, "SELECT current_setting('server_version_num')::int/100 as version"),
        [(1400,)],
    )
    equal(rows(connection, "SELECT extversion FROM pg_extension WHERE extname = 'timescaledb'"), [])
    tables = f"""SELECT CASE WHEN {in_path} THEN quote_ident(table_name)
            ELSE quote_ident(table_schema) || '.' || quote_ident(table_name) END AS "table"
        FROM information_schema.tables ORDER BY CASE WHEN {in_path} THEN 0 ELSE 1 END, 1"""
    equal(
        rows(connection, tables)[:3],
        [('"Shop.orders-eu"',), ("events",), ('latest."Shop.orders-eu"',)],
    )
    for table, last in [
        ("'latest.events'", ("detail", "text")),
        ("'\"Shop.orders-eu\"'", ('"Net price"', "double precision")),
    ]:
        columns = f"""SELECT quote_ident(column_name) AS "column", data_type AS "type"
            FROM information_schema.columns WHERE CASE WHEN array_length(parse_ident({table}),1) = 2
                THEN quote_ident(table_schema) = (parse_ident({table}))[1]
                    AND quote_ident(table_name) = (parse_ident({table}))[2]
                ELSE quote_ident(table_name) = {table} AND {in_path} END;"""
        equal(rows(connection, columns).count(last), 1)
    series = """SELECT floor(extract(epoch from seen)/300)*300 AS "time", city AS metric, sum(ratio)
        FROM events WHERE seen BETWEEN '2024-01-01T00:10:00.5Z' AND '2024-01-01T01:00:00Z'
        GROUP BY 1, 2 ORDER BY 1, 2"""
    equal(rows(connection, series), events.expected(series, "true"))
