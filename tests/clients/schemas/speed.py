"""Measures the schema registry. Usage: python -m schemas.speed BINARY."""

import json
import statistics
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from scenario.checks import equal
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.site import Site

from .registry import ask, register

SCHEMAS = 20_000
RECORDS = 1_000_000
ROUNDS = 7
TEXTS = ["customer", "city", "street", "note"]
NUMBERS = ["total", "items", "weight", "day"]


def avro_schema(name: str) -> str:
    kinds = {**dict.fromkeys(TEXTS, "string"), **dict.fromkeys(NUMBERS, "long")}
    fields = [{"name": field, "type": kind} for field, kind in kinds.items()]
    return json.dumps({"type": "record", "name": name, "fields": fields})


def values(avro_id: int, protobuf_id: int) -> dict[str, list[bytes]]:
    """The same 40 rows in both formats. No byte is a line feed or a `|`."""
    found: dict[str, list[bytes]] = {"avro": [], "protobuf": []}
    for number in range(20, 60):
        text = f"a text of a row {number}".encode()
        avro = (bytes([2 * len(text)]) + text) * len(TEXTS) + bytes([2 * number]) * len(NUMBERS)
        found["avro"].append(struct.pack(">bi", 0, avro_id) + avro)
        fields = [bytes([(2 + at) << 3 | 2, len(text)]) + text for at in range(len(TEXTS))]
        fields += [bytes([(6 + at) << 3, number]) for at in range(len(NUMBERS))]
        found["protobuf"].append(struct.pack(">bib", 0, protobuf_id, 0) + b"".join(fields))
    return found


def kcat(cluster: Cluster, log: str, file: Path, *flags: str) -> None:
    command = ["kcat", "-P", "-b", cluster.bootstrap(), "-t", log, *flags, "-l", str(file)]
    subprocess.run(command, check=True, timeout=600)


def compare(first: Callable[[], object], second: Callable[[], object]) -> dict[str, float]:
    """The two take turns. The ratio is the speed of the first one divided by that of the second."""

    def seconds(work: Callable[[], object]) -> float:
        began = time.monotonic()
        work()
        return time.monotonic() - began

    rounds = [(seconds(first), seconds(second)) for _ in range(ROUNDS + 1)][1:]
    ratios = sorted(other / own for own, other in rounds)
    rate = RECORDS / statistics.median(own for own, _ in rounds)
    return {"records/s": rate, "ratio": ratios[ROUNDS // 2], "min": ratios[0], "max": ratios[-1]}


def start(site: Site) -> dict[str, float]:
    cluster, lines = Cluster(site).start(), []
    for number in range(1, SCHEMAS + 1):
        version = {"subject": f"s{number}", "version": 1}
        value = {**version, "id": number, "schema": avro_schema(f"R{number}"), "deleted": False}
        lines.append(f"{json.dumps({'keytype': 'SCHEMA', **version})}|{json.dumps(value)}\n")
    (file := site.folder / "schemas").write_text("".join(lines))
    Log(cluster, "_schemas").create({})
    kcat(cluster, "_schemas", file, "-K|")
    cluster.run("schema", "adopt")
    [node] = cluster.running()
    node.stop()
    began = time.monotonic()
    cluster.start_pyramids(node.name)
    ready = time.monotonic()
    equal(ask(cluster, "GET", f"/schemas/ids/{SCHEMAS}")["id"], SCHEMAS)
    result = {"ready s": ready - began, "last schema s": time.monotonic() - began}
    cluster.destroy()
    return result


def scans_and_appends(site: Site, cluster: Cluster) -> None:
    fields = [f"string {it}" for it in TEXTS] + [f"int64 {it}" for it in NUMBERS]
    body = " ".join(f"{field} = {at};" for at, field in enumerate(fields, 2))
    proto = {"schemaType": "PROTOBUF", "schema": f'syntax = "proto3"; message R {{ {body} }}'}
    protobuf_id = ask(cluster, "POST", "/subjects/protobuf-value/versions", proto)["id"]
    for log, rows in values(register(cluster, "avro-value", avro_schema("R")), protobuf_id).items():
        (site.folder / log).write_bytes(b"\n".join([*rows, b""]) * (RECORDS // len(rows)))
        cluster.run("log", "create", log, f"--schema-from={log}-value", "--partitions=1")
        kcat(cluster, log, site.folder / log)

    def scan(log: str) -> None:
        query = f"SELECT count(customer), sum(total) FROM {log}"
        equal(cluster.sql(query), [f"{RECORDS},{RECORDS * 79 // 2}"])

    print("Protobuf ÷ Avro", compare(lambda: scan("protobuf"), lambda: scan("avro")), flush=True)
    register(cluster, "checked-value", avro_schema("R"))
    Log(cluster, "checked").create({"pyralog.schema.required": "true"})
    Log(cluster, "open").create({})
    for codec in ["none", "lz4"]:
        result = compare(
            lambda: kcat(cluster, "checked", site.folder / "avro", f"-z{codec}"),
            lambda: kcat(cluster, "open", site.folder / "avro", f"-z{codec}"),
        )
        print(f"required ÷ not required, {codec}", result, flush=True)


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        site = Site(sys.argv[1], Path(folder))
        print(f"{SCHEMAS} schemas", start(site), flush=True)
        cluster = Cluster(site, column_files="false").start()
        try:
            scans_and_appends(site, cluster)
        finally:
            cluster.destroy()


if __name__ == "__main__":
    main()
