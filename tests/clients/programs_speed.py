#!/usr/bin/env python3
"""Measures Batuta programs in a node of the given binary, and prints a table.

Usage: tests/clients/programs_speed.py PATH_OF_PYRALOG [--scale 0.1]

The node has both roles and a temporary directory. Programs have low priority, so the
machine must have no other work. Times are the best of three runs.
"""

import argparse
import json
import re
import subprocess
import tempfile
import time
import urllib.request
from pathlib import Path

from ports import free_addresses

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


class Node:
    """A `pyralog dev` on free ports."""

    def __init__(self, binary, folder):
        http, kafka, link = free_addresses(3)
        self.url = f"http://{http}"
        addresses = ["--http-addr", http, "--listen-addr", kafka, "--link-addr", link]
        self.process = subprocess.Popen(
            [binary, "dev", "--data-dir", folder, *addresses],
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
        )
        if "ready\n" not in self.process.stdout:
            raise SystemExit("the node did not start")

    def request(self, method, path, body=""):
        """Returns the JSON documents of the response."""
        request = urllib.request.Request(self.url + path, body.encode(), method=method)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(request) as response:
            documents = [json.loads(line) for line in response]
        if isinstance(documents[-1], dict) and "error" in documents[-1]:
            raise SystemExit(documents[-1])
        return documents

    def call(self, function, argument):
        path = f"/v1/programs/actors/call/{function}?timeout_ms=600000"
        self.request("POST", path, json.dumps({"args": [argument]}))

    def resident_bytes(self):
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(re.search(r"VmRSS:\s+(\d+)", status)[1]) * 1024


def seconds(work):
    began = time.perf_counter()
    work()
    return time.perf_counter() - began


def best(work):
    return min(seconds(work) for _ in range(3))


def measure_actors(node, scale):
    node.request("PUT", "/v1/programs/actors", ACTORS)
    node.call("calls", 10)
    before, times, growth = node.resident_bytes(), [], None
    for _ in range(3):
        times.append(seconds(lambda: node.call("spawns", PROCESSES)))
        growth = growth or node.resident_bytes() - before
        node.request("POST", "/v1/programs/actors/stop")
        node.request("PUT", "/v1/programs/actors", ACTORS)
    sends, calls = int(1_000_000 * scale), int(200_000 * scale)
    yield (
        "send to a local process, with its handling",
        f"{best(lambda: node.call('sends', sends)) / sends * 1e6:.2f} µs",
    )
    yield (
        "call of a local process",
        f"{best(lambda: node.call('calls', calls)) / calls * 1e6:.2f} µs",
    )
    yield "spawn and first call", f"{PROCESSES / min(times):,.0f} /s"
    yield "idle process", f"{growth / PROCESSES / 1000:.1f} kB"


def measure_sql(node, scale):
    rows = int(10_000_000 * scale)
    for name, expression in [
        ("SQL function", "actors.net(value)"),
        ("the same expression in SQL", "value / 1.19"),
    ]:
        sql = f"SELECT sum({expression}) FROM generate_series(1, {rows})"
        yield (
            name,
            f"{rows / best(lambda sql=sql: node.request('POST', '/v1/sql', sql)):,.0f} rows/s",
        )


def measure_triggers(node, scale):
    thousands = max(1, int(200 * scale))
    for log in ["input", "output"]:
        node.request("POST", "/v1/logs", json.dumps({"name": log, "partitions": 1}))
    lines = "".join(
        json.dumps({"key": str(key), "value": "x" * 1024}) + "\n" for key in range(1000)
    )
    for _ in range(thousands):
        node.request("POST", "/v1/logs/input/records", lines)

    def catch_up(name, text):
        node.request("PUT", f"/v1/programs/{name}", text)
        while True:
            triggers = node.request("GET", f"/v1/programs/{name}")[0]["triggers"]
            if triggers and triggers[0]["state"] == "stopped":
                raise SystemExit(triggers)
            if triggers and triggers[0]["next_offset"] == thousands * 1000:
                return
            time.sleep(0.01)

    names = (f"trigger-{number}" for number in range(3 * len(TRIGGERS)))
    for title, text in TRIGGERS.items():
        rate = thousands * 1000 / best(lambda text=text: catch_up(next(names), text))
        yield f"trigger {title}, records of 1 KiB, one partition", f"{rate:,.0f} records/s"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--scale", type=float, default=1.0, help="a factor for the amount of work")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        node = Node(arguments.binary, f"{folder}/data")
        try:
            print("| measurement | result |\n|---|---|")
            for measure in [measure_actors, measure_sql, measure_triggers]:
                for name, result in measure(node, arguments.scale):
                    print(f"| {name} | {result} |", flush=True)
        finally:
            node.process.terminate()
            node.process.wait()


if __name__ == "__main__":
    main()
