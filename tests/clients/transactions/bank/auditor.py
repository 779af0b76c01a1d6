"""Reads both logs in one SQL query."""

import json
import time
from http.client import HTTPException

from scenario.cluster import RETRY_REMEDIES, error_of
from scenario.node import Node
from scenario.web import send

from .checker import Read
from .history import LOGS, Entry

QUERY = " UNION ALL ".join(f"SELECT transfer, account, amount FROM {log}" for log in LOGS)


class Auditor:
    """Also asks a paused node, which then answers before it has heard of the new leaders."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.reads: list[Read] = []
        self.failures = 0

    def query(self) -> bool:
        """Returns False after a failure that a fault explains."""
        began_at, source = time.monotonic(), f"SQL on {self.node.name} at {time.strftime('%X')}"
        try:
            body = send(self.node.http, "POST", "/v1/sql", QUERY.encode()).body
        except (ConnectionError, HTTPException):
            self.failures += 1
            return False
        documents = [json.loads(line) for line in body.splitlines()]
        if error := error_of(documents):
            assert error["remedy"] in RETRY_REMEDIES, (source, error)
            self.failures += 1
            return False
        entries = [Entry(*row) for one in documents for row in one.get("rows", [])]
        self.reads.append(Read(source, began_at, time.monotonic(), entries))
        return True
