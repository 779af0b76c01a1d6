"""Connections of PostgreSQL clients, and the settings that give a cluster its column files soon."""

from collections.abc import Callable
from typing import Any

import psycopg
from scenario.checks import TIMEOUT_S, equal, eventually
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.node import Node
from scenario.site import Site
from scenario.store import Store

Row = tuple[Any, ...]
Connection = psycopg.Connection[Row]
REMOTE_TASKS = "pyralog_query_tasks_remote_total"
REPEATED_TASKS = "pyralog_query_tasks_repeated_total"
ROWS_FROM_FILES = "pyralog_query_column_rows_read_total"


def start(site: Site, pyramids: int = 1, store: Store | None = None, **settings: str) -> Cluster:
    own = {"sql_addr": "127.0.0.1:0", "column_files_delay": "500ms"}
    return Cluster(site, pyramids, store, **{**own, **settings}).start()


def address(node: Node) -> str:
    return str(node.request("/v1/status")["sql_address"])


def url(node: Node) -> str:
    return f"postgresql://analyst@{address(node)}/pyralog"


def connect(node: Node) -> Connection:
    return psycopg.connect(url(node), autocommit=True, connect_timeout=TIMEOUT_S)


def rows(connection: Connection, query: str, *parameters: object) -> list[Row]:
    return connection.execute(query, parameters or None).fetchall()


def rows_or_none(connection: Connection, query: str) -> list[Row] | None:
    """None after an error that says to try again."""
    try:
        return rows(connection, query)
    except psycopg.errors.SerializationFailure:
        return None


def fails(state: str | None, words: str, attempt: Callable[[], object]) -> None:
    try:
        result = attempt()
    except psycopg.Error as error:
        assert words in str(error), error
        equal(error.sqlstate, state)
    else:
        raise AssertionError(f"no error with {words!r}, but {result!r:.200}")


def wait_for_files(log: Log, end_min: int) -> None:
    """Waits until the files of each partition reach this offset."""
    query = f"SELECT coalesce(end_offset, 0), error FROM sys.column_files WHERE log = '{log.name}'"
    eventually(
        lambda: log.cluster.sql(query),
        lambda lines: lines and all(int(line.split(",")[0]) >= end_min for line in lines),
        "the column files",
    )
