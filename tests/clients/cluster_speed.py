"""Measures a node beside Redis and the disk, and three Pyramids with one and three copies.

    cluster_speed.py BINARY FOLDER [PART …] [--rounds N] [--seconds N] [--partitions N]
        [--earlier BINARY]

Prints each figure with its median and all rounds. The systems that are compared run in
turn, so that a slow minute of the machine affects all of them. MB is 10^6 bytes.
"""

import argparse
import csv
import json
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from confluent_kafka import KafkaError, Producer
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from scenario.checks import TIMEOUT_S, wait_until
from scenario.cluster import three_pyramids
from scenario.node import Node, single_node
from scenario.ports import free_port

QUIET = {"log_level": 0}
VALUE = bytes(1024)
LOADS_WITH_COPIES: dict[str, dict[str, int]] = {
    "1 producer": {},
    "64 producers": {"connections": 64},
    "batches": {"batch_bytes": 1 << 20, "in_flight": 4},
}


class Run:
    """The arguments, and the figures of one part."""

    def __init__(self, arguments, folder):
        self.binary, self.folder = arguments.binary, folder
        self.rounds, self.seconds = range(arguments.rounds), arguments.seconds
        self.partitions, self.earlier = arguments.partitions, arguments.earlier
        self.figures = defaultdict(list)

    def note(self, name, **figures):
        for unit, figure in figures.items():
            self.figures[f"{name}: {unit}"].append(figure)

    def bench(self, what, **flags):
        """A flag with the value None is left out."""
        flags = {"seconds": self.seconds, **flags}
        given = {flag: value for flag, value in flags.items() if value is not None}
        words = [f"--{flag.replace('_', '-')}={value}" for flag, value in given.items()]
        words = [word.removesuffix("=True") for word in words]
        command = [self.binary, "bench", what, "-o", "json", *words]
        return json.loads(subprocess.check_output(command, timeout=4 * TIMEOUT_S))

    def produce(self, name, nodes, log, record_bytes, **flags):
        """Writes to the first node. Also notes the processor time of all nodes for each record."""
        flags = {"batch_bytes": record_bytes, "in_flight": 1, **flags}
        before = sum(node.processor_s() for node in nodes)
        report = self.bench(
            "produce", bootstrap=nodes[0].kafka, log=log, record_bytes=record_bytes, **flags
        )
        used_s = sum(node.processor_s() for node in nodes) - before
        self.note(
            name,
            per_second=report["records_per_second"],
            mb_per_second=report["megabytes_per_second"],
            p50_ms=report["latency_ms"]["p50"],
            p99_ms=report["latency_ms"]["p99"],
            processor_us=used_s * 1e6 / report["records"],
        )

    def print(self):
        for name, figures in self.figures.items():
            rounds = " ".join(f"{figure:.5g}" for figure in sorted(figures))
            print(f"{name:<58} {statistics.median(figures):>10.5g}   ({rounds})", flush=True)


@contextmanager
def redis_server(folder):
    port = str(free_port())
    flags = ["--bind", "127.0.0.1", "--port", port, "--dir", folder, "--save", ""]
    flags += ["--appendonly", "yes", "--appendfsync", "always"]
    with subprocess.Popen(["redis-server", *flags], stdout=subprocess.DEVNULL) as server:
        try:
            ping = ["redis-cli", "-p", port, "ping"]
            wait_until(lambda: b"PONG" in subprocess.run(ping, capture_output=True).stdout, "Redis")
            yield port
        finally:
            server.kill()


def measure_redis(run, port, clients):
    requests = run.seconds * (3_000 if clients == 1 else 30_000)
    command = f"redis-benchmark -p {port} -n {requests} -c {clients} -d 1000 -t set --csv"
    [row] = csv.DictReader(subprocess.check_output(command.split(), text=True).splitlines())
    figures = {"per_second": "rps", "p50_ms": "p50_latency_ms", "p99_ms": "p99_latency_ms"}
    run.note(f"Redis, {clients} producers", **{key: float(row[figures[key]]) for key in figures})


def node_part(run):
    """Single records beside Redis, and batches beside the disk."""
    with single_node(run.binary, run.folder) as node, redis_server(run.folder) as port:
        for log in ["fsync", "page-cache"]:
            node.request("/v1/logs", {"name": log, "settings": {"pyralog.durability": log}})
        for _ in run.rounds:
            for producers in [1, 64]:
                measure_redis(run, port, producers)
                for log in ["fsync", "page-cache"]:
                    name = f"{log}, {producers} producers"
                    run.produce(name, [node], log, 1000, connections=producers)
        for _ in run.rounds:
            disk = run.bench("disk", dir=run.folder, write_bytes=1 << 20)
            run.note("the disk", mb_per_second=disk["megabytes_per_second"])
            name = "8 producers of batches"
            run.produce(name, [node], "fsync", 1000, batch_bytes=1_000_000, connections=8)


def spread(partitions):
    """Flags of the load generator for about one record in flight in each partition."""
    each = max(partitions // 10, 1)
    return {"partitions": partitions, "request_partitions": each, "in_flight": 5, "connections": 2}


def partitions_part(run):
    """One record in flight in each of many partitions, by the socket."""
    counts = [run.partitions, 10 * run.partitions]
    with single_node(run.binary, run.folder) as node:
        for count in counts:
            node.request("/v1/logs", {"name": f"of{count}", "partitions": count})
            # The first records create the files.
            run.produce(
                f"{count} partitions, first use", [node], f"of{count}", 1024, **spread(count)
            )
            for _ in run.rounds:
                run.produce(f"{count} partitions", [node], f"of{count}", 1024, **spread(count))
            run.note(f"{count} partitions", peak_memory_mb=node.peak_memory_mb())


def store_part(run):
    """The same without a socket. Each round creates all files, and lasts for several checkpoints."""
    counts = f"{run.partitions},{10 * run.partitions}"
    for _ in run.rounds:
        report = run.bench("commits", dir=run.folder, partitions=counts, seconds=4 * run.seconds)
        run.note("in process", **report["figures"])


def read_all(run, name, node, log):
    """Reads a log with a consumer and with a query."""
    report = run.bench("consume", bootstrap=node.kafka, log=log, seconds=None)
    run.note(f"consume, {name}", mb_per_second=report["megabytes_per_second"])
    query = f"SELECT count(DISTINCT _offset % 1000), count(_value) FROM {log}"
    began = time.monotonic()
    command = [run.binary, "sql", "--server", node.http, query]
    subprocess.run(command, check=True, capture_output=True)
    run.note(f"SQL, {name}", rows_per_second=report["records"] / (time.monotonic() - began))


def earlier_part(run):
    """Speed and memory of this program and of an earlier one. The load generator is the same."""
    if not run.earlier:
        raise SystemExit("the part 'earlier' needs --earlier BINARY")
    logs = {
        "fsync": {},
        "cached": {"settings": {"pyralog.durability": "page-cache"}},
        "stored": {},
        "many": {"partitions": run.partitions},
    }
    loads = {
        "1 producer": ("fsync", {}),
        "64 producers": ("fsync", {"connections": 64}),
        "page-cache, 1 producer": ("cached", {}),
        "page-cache, 64 producers": ("cached", {"connections": 64}),
        "batches": ("fsync", {"batch_bytes": 1_000_000, "connections": 8}),
        f"{run.partitions} partitions": ("many", spread(run.partitions)),
    }
    with ExitStack() as stack:
        nodes = {}
        for name, binary in [("earlier", run.earlier), ("now", run.binary)]:
            node = stack.enter_context(single_node(binary, tempfile.mkdtemp(dir=run.folder)))
            run.note(f"started, {name}", peak_memory_mb=node.peak_memory_mb())
            for log, settings in logs.items():
                node.request("/v1/logs", {"name": log, **settings})
            stored = {"batch_bytes": 100_000, "seconds": None, "total_bytes": 500_000_000}
            run.produce(f"first 500 MB, {name}", [node], "stored", 1000, **stored)
            nodes[name] = node
        for _ in run.rounds:
            for name, node in nodes.items():
                read_all(run, name, node, "stored")
        for load, (log, flags) in loads.items():
            for _ in run.rounds:
                for name, node in nodes.items():
                    run.produce(f"{load}, {name}", [node], log, 1000, **flags)
        for name, node in nodes.items():
            run.note(f"after all loads, {name}", peak_memory_mb=node.peak_memory_mb())


def create_log(pyramids, name, partitions, copies):
    """The first Pyramid leads all partitions, because the load generator writes to one node."""
    # An earlier release fails here, and does not balance anyway.
    pyramids[0].try_run("cluster", "set", "auto_balance=off")
    nodes = [pyramid.number() for pyramid in pyramids[:copies]]
    admin = AdminClient({"bootstrap.servers": pyramids[0].kafka, **QUIET})
    topic = NewTopic(name, partitions, replica_assignment=[nodes] * partitions)
    error = admin.create_topics([topic])[name].exception()
    # After a timeout the log exists, and its partitions are still starting.
    if error and error.args[0].code() != KafkaError.REQUEST_TIMED_OUT:
        raise error
    wait_in_sync(pyramids, name, copies, leader=nodes[0])


def partition_states(pyramid, log):
    admin = AdminClient({"bootstrap.servers": pyramid.kafka, **QUIET})
    return list(admin.list_topics(log, TIMEOUT_S).topics[log].partitions.values())


def wait_in_sync(pyramids, log, copies, leader=None):
    def is_complete(state):
        return len(state.isrs) == copies and state.leader >= 0 and leader in (None, state.leader)

    are_complete = lambda: all(map(is_complete, partition_states(pyramids[0], log)))
    wait_until(are_complete, f"the copies of {log}", interval_s=0.2)


def copies_part(run):
    """Records of 1 KiB with one and with three copies."""
    with three_pyramids(run.binary, run.folder) as pyramids:
        for copies in [1, 3]:
            create_log(pyramids, f"copies{copies}", 1, copies)
        for load, flags in LOADS_WITH_COPIES.items():
            for _ in run.rounds:
                for copies in [1, 3]:
                    produce_with_copies(run, f"{copies} copies, {load}", pyramids, copies, flags)


def cores_part(run: Run) -> None:
    """The processor time of three Pyramids for each record, in large batches."""
    with three_pyramids(run.binary, run.folder) as pyramids:
        create_log(pyramids, "cores", 1, 3)
        for _ in run.rounds:
            for record_bytes, keys in [(1024, None), (100, None), (100, True)]:
                name = f"{record_bytes} bytes{', with keys' if keys else ''}"
                run.produce(
                    name, pyramids, "cores", record_bytes, keys=keys, **LOADS_WITH_COPIES["batches"]
                )


def produce_with_copies(
    run: Run, name: str, pyramids: list[Node], copies: int, flags: dict[str, int]
) -> None:
    log = f"copies{copies}"
    try:
        run.produce(name, pyramids, log, 1024, **flags)
    except subprocess.CalledProcessError:
        # The load generator does not follow a change of the leader.
        run.note(name, failed_round=1)
        wait_in_sync(pyramids, log, copies, leader=pyramids[0].number())


def earlier_copies_part(run: Run) -> None:
    """Three copies with this program and with an earlier one. The load generator is the same."""
    if not run.earlier:
        raise SystemExit("the part 'earlier-copies' needs --earlier BINARY")
    with ExitStack() as stack:
        clusters = {}
        for name, binary in [("earlier", run.earlier), ("now", run.binary)]:
            folder = tempfile.mkdtemp(dir=run.folder)
            clusters[name] = stack.enter_context(three_pyramids(binary, folder))
            create_log(clusters[name], "copies3", 1, 3)
        for load, flags in LOADS_WITH_COPIES.items():
            for _ in run.rounds:
                for name, pyramids in clusters.items():
                    produce_with_copies(run, f"{load}, {name}", pyramids, 3, flags)


@contextmanager
def busy_processes(count: int) -> Iterator[None]:
    spin = [sys.executable, "-c", "while True: pass"]
    with ExitStack() as stack:
        for _ in range(count):
            stack.callback(stack.enter_context(subprocess.Popen(spin)).kill)
        yield


def create_part(run: Run) -> None:
    """`log create` with ten times the partitions and three copies, also on a busy machine."""
    count = 10 * run.partitions
    for busy in [0, 4]:
        name = f"{count} partitions, 3 copies, {busy} busy processes"
        folder = tempfile.mkdtemp(dir=run.folder)
        with three_pyramids(run.binary, folder) as pyramids, busy_processes(busy):
            began = time.monotonic()
            create = [run.binary, "log", "create", "many", "--partitions", str(count)]
            subprocess.run([*create, "--server", pyramids[0].http], check=True, capture_output=True)
            run.note(name, created_s=time.monotonic() - began)
            wait_in_sync(pyramids, "many", 3)
            run.note(name, in_sync_s=time.monotonic() - began)
            # A displaced partition would return to its first node within this time.
            time.sleep(15)
            changes = sum(pyramid.metric("pyralog_leader_changes_total") for pyramid in pyramids)
            run.note(name, further_leader_changes=changes - count)
            run.note(name, peak_memory_mb=max(pyramid.peak_memory_mb() for pyramid in pyramids))


def write_to_all(producer, log, partitions, records=1):
    """Returns the seconds until each partition has acknowledged so many records of 1 KiB."""
    began, errors = time.monotonic(), []
    done = lambda error, _message: errors.append(error)
    for number in range(partitions * records):
        producer.produce(log, VALUE, partition=number // records, on_delivery=done)
    producer.flush(TIMEOUT_S)
    assert errors == [None] * partitions * records, f"{len(errors)}: {set(map(str, errors))}"
    return time.monotonic() - began


def load_all(producer, log, partitions, seconds):
    """Writes ten records at a time to each partition. Returns the records per second."""
    took_s, records = 0, 0
    while took_s < seconds:
        took_s += write_to_all(producer, log, partitions, 10)
        records += 10 * partitions
    return records / took_s


def failover_part(run):
    """Many partitions with three copies: idle, under load, and after the kill of a node."""
    count, name = run.partitions, f"{run.partitions} partitions, 3 copies"
    with three_pyramids(run.binary, run.folder) as pyramids:
        began = time.monotonic()
        create_log(pyramids, "many", count, 3)
        run.note(name, created_s=time.monotonic() - began)
        servers = ",".join(pyramid.kafka for pyramid in pyramids)
        # An idempotent librdkafka has five partitions in flight for each node, which is the limit then.
        producer = Producer({"bootstrap.servers": servers, "acks": "all", **QUIET})
        run.note(name, first_writes_s=write_to_all(producer, "many", count))
        # The nodes are idle when these records are in segments.
        time.sleep(5)
        for _ in run.rounds:
            before = sum(pyramid.processor_s() for pyramid in pyramids)
            time.sleep(run.seconds)
            used_s = sum(pyramid.processor_s() for pyramid in pyramids) - before
            run.note(name, idle_percent_of_a_core=100 * used_s / run.seconds)
        for _ in run.rounds:
            run.note(name, per_second=load_all(producer, "many", count, run.seconds))
        for pyramid in pyramids:
            run.note(name, peak_memory_mb=pyramid.peak_memory_mb())
        for _ in run.rounds:
            wait_in_sync(pyramids, "many", 3)
            run.note(name, writes_without_a_kill_s=write_to_all(producer, "many", count))
            leaders = [state.leader for state in partition_states(pyramids[0], "many")]
            victim = max(pyramids, key=lambda pyramid: leaders.count(pyramid.number()))
            run.note(name, led_by_the_killed_node=leaders.count(victim.number()))
            os.kill(victim.pid, signal.SIGKILL)
            run.note(name, writable_after_a_kill_s=write_to_all(producer, "many", count))
            victim.kill()
            began = time.monotonic()
            victim.start()
            wait_in_sync(pyramids, "many", 3)
            run.note(name, in_sync_after_a_restart_s=time.monotonic() - began)


PARTS = {
    "node": node_part,
    "partitions": partitions_part,
    "store": store_part,
    "earlier": earlier_part,
    "copies": copies_part,
    "cores": cores_part,
    "earlier-copies": earlier_copies_part,
    "create": create_part,
    "failover": failover_part,
}


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("binary")
    parser.add_argument("folder", help="a folder on the disk to measure")
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"of {', '.join(PARTS)}")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=2, help="of each measurement")
    parser.add_argument("--partitions", type=int, default=1000)
    parser.add_argument("--earlier", metavar="BINARY", help="the program to compare with")
    arguments = parser.parse_args()
    if unknown := set(arguments.parts) - set(PARTS):
        parser.error(f"unknown parts: {', '.join(unknown)}")
    for part in arguments.parts or [part for part in PARTS if not part.startswith("earlier")]:
        began = time.monotonic()
        with tempfile.TemporaryDirectory(dir=arguments.folder) as folder:
            run = Run(arguments, folder)
            try:
                PARTS[part](run)
            finally:
                print(f"--- {part} ({time.monotonic() - began:.0f} s)")
                run.print()


if __name__ == "__main__":
    main()
