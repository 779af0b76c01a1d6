"""The shop's clients of HTTP and PostgreSQL. Each request has a new connection to any Pyramid."""

import json
import random
from collections import Counter
from contextlib import closing
from functools import reduce
from http.client import HTTPSConnection
from operator import or_
from typing import Any

import psycopg
from scenario.checks import TIMEOUT_S, equal, eventually, note
from scenario.cluster import error_of
from scenario.secure import PASSWORD, SecureCluster, basic

from .kafka_load import PRICES, Writer, value
from .shop import ACCOUNTS, USER

# The run has no fault. It expects only that retention overtakes a query, which it then repeats.
OVERTAKEN = "deleted while the query"


class WebClient:
    def __init__(self, cluster: SecureCluster) -> None:
        self.cluster, self.tls = cluster, cluster.tls()
        self.repeated: Counter[str] = Counter()
        self.orders, self.ticket = 0, 0
        self.renew_token()

    def request(self, login: str, path: str, body: str | None = None, key: str = "") -> Any:
        """Returns the fields of all lines."""
        headers = {"Authorization": login, **({"Idempotency-Key": key} if key else {})}

        def attempt() -> list[Any]:
            host = random.choice(self.cluster.running()).host
            with closing(HTTPSConnection(host, 8080, timeout=TIMEOUT_S, context=self.tls)) as one:
                one.request("GET" if body is None else "POST", path, body, headers)
                return [json.loads(line) for line in one.getresponse().read().splitlines()]

        def is_final(documents: list[Any]) -> bool:
            if error := error_of(documents):
                note(f"{path}: {error}")
                assert OVERTAKEN in error["message"], error
                self.repeated[error["code"]] += 1
            return not error

        return reduce(or_, eventually(attempt, is_final, path))

    def renew_token(self) -> None:
        self.token = "Bearer " + self.request(basic(USER), "/v1/tokens", "{}")["token"]

    def order(self) -> None:
        body, key = json.dumps({"value": value(self.orders)}), f"order-{self.orders}"
        equal(*(self.request(self.token, "/v1/logs/orders/records", body, key) for _ in range(2)))
        self.orders += 1

    def look_up(self, writer: Writer) -> None:
        if (last := writer.written - 1) >= 0:
            record = self.request(self.token, f"/v1/logs/prices/keys/{last % PRICES}")
            assert json.loads(record["value"])["n"] >= last, (record, last)

    def take_ticket(self) -> None:
        ticket = int(self.request(self.cluster.admin, "/v1/counters/tickets", "")["first"])
        assert ticket > self.ticket, (ticket, self.ticket)
        self.ticket = ticket

    def count_payments(self) -> int:
        """The sum of the states of the durable actors."""
        path = "/v1/programs/till/call/payments-of"
        bodies = (json.dumps({"args": [str(name)]}) for name in range(ACCOUNTS))
        return sum(self.request(self.cluster.admin, path, body) for body in bodies)

    def query(self, writer: Writer) -> None:
        last = writer.written - 1
        query = f"SELECT count(*) FROM events WHERE n = {last} AND _partition = 0"
        equal(self.request(self.token, "/v1/sql", query)["rows"], [[int(last >= 0)]])

    def query_postgres(self) -> None:
        def attempt() -> object:
            try:
                return self.count_aborted()
            except psycopg.errors.SerializationFailure as error:
                note(f"PostgreSQL: {error}")
                assert OVERTAKEN in str(error), error
                self.repeated[str(error.sqlstate)] += 1
                return None

        equal(eventually(attempt, bool, "a query"), [(0,)])

    def count_aborted(self) -> object:
        with psycopg.connect(
            host=random.choice(self.cluster.running()).host,
            port=5433,
            user=USER,
            password=PASSWORD,
            sslmode="verify-full",
            sslrootcert=str(self.cluster.ca_file),
            connect_timeout=TIMEOUT_S,
        ) as connection:
            return connection.execute("SELECT count(*) FROM payments WHERE n < %s", [0]).fetchall()

    def monitor(self) -> None:
        for node in self.cluster.nodes:
            with self.cluster.open(self.cluster.admin, "GET", "/metrics", host=node.host) as page:
                equal((page.status, b"pyralog_" in page.read()), (200, True))
        for path in ("/v1/cluster", "/v1/backup", "/v1/groups"):
            self.request(self.cluster.admin, path)
