#!/usr/bin/env python3
"""Measures Batuta programs in a node of the given binary, and prints a table.

Usage: tests/clients/programs_speed.py PATH_OF_PYRALOG [--scale 0.1]

The node has both roles and a temporary directory. Programs have low priority, so the
machine must have no other work. Times are the best of three runs.
"""

import argparse
import json
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

from scenario.cluster import error_of
from scenario.node import Node, single_node
from scenario.web import send

ACTORS = """
(defactor tally [n] (receive :tick -> (recur (+ n 1)) :value -> (reply n)))
(defn sends [n] (let [a (spawn tally 0)] (dotimes [_ n] (send a :tick)) (call a :value) (exit a :normal)))
(defn calls [n] (let [a (spawn tally 0)] (dotimes [_ n] (call a :value)) (exit a :normal)))
(defn spawns [n] (count (map #(call % :value) (map #(spawn tally %) (range n)))))
(defudf net :: [Float -> Float] [price] (/ price 1.19))
"""
TRIGGERS = {
    "without state": "(deftrigger t :on :input [r] (count (:value r)))",
    "with a state of 1,000 keys": "(deftrigger t :on :input :state {} [s r] (update s (:key r) (fnil inc 0)))",
    "that appends each record": "(deftrigger t :on :input [r] (append-record :output {:key (:key r) :value (:value r)}))",
}
PROCESSES = 9_000


def request(node: Node, method: str, path: str, body: str = "") -> list[Any]:
    """Returns the JSON documents of the response."""
    response = send(node.http, method, path, body.encode())
    documents = [json.loads(line) for line in response.body.splitlines()]
    assert response.status < 300 and not error_of(documents), response
    return documents


def call(node: Node, function: str, argument: int) -> None:
    node.request(f"/v1/programs/actors/call/{function}?timeout_ms=600000", {"args": [argument]})


def seconds(work: Callable[[], object]) -> float:
    began = time.perf_counter()
    work()
    return time.perf_counter() - began


def best(work: Callable[[], object]) -> float:
    return min(seconds(work) for _ in range(3))


def measure_actors(node: Node, scale: float) -> Iterator[tuple[str, str]]:
    request(node, "PUT", "/v1/programs/actors", ACTORS)
    call(node, "calls", 10)
    before, times, growth = node.memory_bytes("VmRSS"), [], 0
    for _ in range(3):
        times.append(seconds(lambda: call(node, "spawns", PROCESSES)))
        growth = growth or node.memory_bytes("VmRSS") - before
        request(node, "POST", "/v1/programs/actors/stop")
        request(node, "PUT", "/v1/programs/actors", ACTORS)
    sends, calls = int(1_000_000 * scale), int(200_000 * scale)
    yield (
        "send to a local process, with its handling",
        f"{best(lambda: call(node, 'sends', sends)) / sends * 1e6:.2f} µs",
    )
    yield (
        "call of a local process",
        f"{best(lambda: call(node, 'calls', calls)) / calls * 1e6:.2f} µs",
    )
    yield "spawn and first call", f"{PROCESSES / min(times):,.0f} /s"
    yield "idle process", f"{growth / PROCESSES / 1000:.1f} kB"


def measure_sql(node: Node, scale: float) -> Iterator[tuple[str, str]]:
    rows = int(10_000_000 * scale)
    for name, expression in [
        ("SQL function", "actors.net(value)"),
        ("the same expression in SQL", "value / 1.19"),
    ]:
        sql = f"SELECT sum({expression}) FROM generate_series(1, {rows})"
        yield (
            name,
            f"{rows / best(lambda: request(node, 'POST', '/v1/sql', sql)):,.0f} rows/s",
        )


def measure_triggers(node: Node, scale: float) -> Iterator[tuple[str, str]]:
    thousands = max(1, int(200 * scale))
    for log in ["input", "output"]:
        request(node, "POST", "/v1/logs", json.dumps({"name": log, "partitions": 1}))
    lines = "".join(
        json.dumps({"key": str(key), "value": "x" * 1024}) + "\n" for key in range(1000)
    )
    for _ in range(thousands):
        request(node, "POST", "/v1/logs/input/records", lines)

    def catch_up(name: str, text: str) -> None:
        request(node, "PUT", f"/v1/programs/{name}", text)
        while True:
            triggers = request(node, "GET", f"/v1/programs/{name}")[0]["triggers"]
            if triggers and triggers[0]["state"] == "stopped":
                raise SystemExit(triggers)
            if triggers and triggers[0]["next_offset"] == thousands * 1000:
                return
            time.sleep(0.01)

    names = (f"trigger-{number}" for number in range(3 * len(TRIGGERS)))
    for title, text in TRIGGERS.items():
        rate = thousands * 1000 / best(lambda: catch_up(next(names), text))
        yield f"trigger {title}, records of 1 KiB, one partition", f"{rate:,.0f} records/s"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--scale", type=float, default=1.0, help="a factor for the amount of work")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, single_node(arguments.binary, folder) as node:
        print("| measurement | result |\n|---|---|")
        for measure in [measure_actors, measure_sql, measure_triggers]:
            for name, result in measure(node, arguments.scale):
                print(f"| {name} | {result} |", flush=True)


if __name__ == "__main__":
    main()
