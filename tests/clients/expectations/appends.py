"""Appends over HTTP with an idempotency key."""

import json
import time
from collections.abc import Iterator
from http.client import HTTPConnection
from typing import Any

from nodes import TIMEOUT_S, Node
from scenario.checks import equal, eventually
from scenario.site import Site
from tiering.cluster import Cluster
from tiering.log import Log


def append(node: Node, key: str, *parts: list[str], query: str = "partitions=3") -> Any:
    """Pauses after each part of the body. Returns the last line of the response."""

    def body() -> Iterator[bytes]:
        for lines in parts:
            yield "".join(f"{line}\n" for line in lines).encode()
            time.sleep(0.05)

    connection = HTTPConnection(node.http, timeout=TIMEOUT_S)
    path = f"/v1/logs/orders/records?{query}"
    whole_or_parts = body() if len(parts) > 1 else b"".join(body())
    connection.request("POST", path, whole_or_parts, {"Idempotency-Key": key})
    return json.loads(connection.getresponse().read().splitlines()[-1])


def a_key_stores_each_record_once(site: Site) -> None:
    cluster = Cluster(site, None, 3)
    log = Log(cluster, "orders").create({"segment.bytes": "65536"}, partitions=3)
    lines = [json.dumps({"value": str(at)}) for at in range(20_000)]

    def repeat(node: Node, key: str, lines: list[str]) -> Any:
        return eventually(lambda: append(node, key, lines), lambda it: "records" in it, "an append")

    broken = append(cluster.running()[0], "a", lines[:10], [*lines[10:7_000], "no record"])
    assert "error" in broken and broken["acknowledged"], broken
    whole = repeat(cluster.running()[1], "a", lines)
    cluster.run("log", "alter", log.name, "--partitions=4")
    killed = cluster.pyramids[log.leader()]
    cluster.kill(killed.name)
    equal([repeat(node, "a", lines) for node in cluster.running()], [whole] * 2)
    misplaced = "count(*) FILTER (WHERE text(_value)::INT / 3 <> _offset)"
    counts = f"SELECT count(*), count(DISTINCT _value), {misplaced} FROM orders"
    equal(cluster.sql(counts), ["20000,20000,0"])
    for key, line in [("b", 0), ("c", 0), ("c", 1), ("c", 1)]:
        repeat(cluster.running()[0], key, [lines[line]])
    equal(cluster.sql("SELECT count(*) FROM orders"), ["20003"])


def a_changed_limit_repeats_no_record(site: Site) -> None:
    cluster = Cluster(site, None)
    log = Log(cluster, "orders").create({"max.message.bytes": "10000"}, partitions=3)
    [node], query = cluster.running(), "partitions=3&batch_bytes=10000"
    lines = [json.dumps({"value": "x" * size}) for size in [100] * 1_000 + [20_000]]
    assert "batch_bytes=10000" in append(node, "a", [])["error"]["message"]
    assert append(node, "a", lines, query=query)["acknowledged"]
    log.alter({"max.message.bytes": "1000000"})
    equal(list(append(node, "a", lines, query=query)), ["records", "partitions"])
    equal(cluster.sql("SELECT count(*) FROM orders"), ["1001"])
    assert "must be from" in append(node, "b", [], query="batch_bytes=0")["error"]["message"]
    assert "?partitions=3" in append(node, "b", lines, query="")["warning"]
    log.alter({"max.message.bytes": "500"})
    assert "batch_bytes=1000" in append(node, "c", lines, query="")["warning"]
    assert "raise it to 10000" in append(node, "d", [], query=query)["error"]["message"]
