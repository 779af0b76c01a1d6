"""One node that plans for 64 cores, has eight disks, or stores 20 TB."""

import os
import struct
import tempfile
import time
import tomllib
from pathlib import Path

from confluent_kafka import Producer
from crc32c import crc32c
from scenario.checks import TIMEOUT_S, wait_until
from scenario.node import Node, single_node

from .run import Log, Run, temporary_log

CONSUMERS = 32
PARTITIONS = 100
SEGMENTS_PER_PARTITION = 200
SEGMENT_BYTES = 10**9
SEGMENT_RECORDS = 10**6
INDEX_ENTRIES = SEGMENT_BYTES // (32 << 10)


def filled_log(run: Run, node: Node, partitions: int, megabytes: int) -> Log:
    """Stops the node, so that all records are in segments."""
    settings = {"pyralog.keys": "false"}
    node.request("/v1/logs", {"name": "large", "partitions": partitions, "settings": settings})
    log = Log("large", node.kafka)
    flags = [
        f"--partitions={partitions}",
        "--batch-bytes=65536",
        f"--total-bytes={megabytes}000000",
    ]
    run.bench("produce", log, flags)
    node.stop()
    return log


def slow_reads(run: Run) -> None:
    """Each consumer reads its own partition from a disk that takes 10 ms for a read."""
    flags = [f"--partitions={CONSUMERS}", f"--connections={CONSUMERS}", "--fetch-bytes=65536"]
    with single_node(run.binary, run.folder) as node:
        log = filled_log(run, node, CONSUMERS, 64)

        def rate(cores: int) -> float:
            node.variables, node.settings = run.preloading("slow_read"), {"cores": str(cores)}
            node.start()
            megabytes = run.bench("consume", log, flags)["megabytes_per_second"]
            node.stop()
            return run.note(f"cores={cores}: MB/s", megabytes)

        for _ in run.rounds:
            run.note("64 cores ÷ 2", rate(64) / rate(2))


def produced_megabytes_per_second(log: Log, partitions: int, seconds: float) -> float:
    """Counts the acknowledgements after the first third of the time."""
    settings = {"linger.ms": 100, "queue.buffering.max.kbytes": 64_000}
    producer = Producer({"bootstrap.servers": log.leader, **settings})
    began, sent = time.monotonic(), 0
    acknowledged: list[tuple[float, int]] = []
    for end in began + seconds / 3, began + seconds:
        while time.monotonic() < end:
            try:
                producer.produce(log.name, bytes(10_000), partition=sent % partitions)
                sent += 1
            except BufferError:
                producer.poll(0.01)
        acknowledged.append((time.monotonic(), sent - len(producer)))
    assert producer.flush(TIMEOUT_S) == 0
    (first, earlier), (last, later) = acknowledged
    return (later - earlier) / 100 / (last - first)


def slow_disks(run: Run) -> None:
    """librdkafka writes 64 partitions to disks of 10 MB/s."""

    def rate(disks: int) -> float:
        with tempfile.TemporaryDirectory(dir=run.folder) as folder:
            node = Node(run.binary, folder, "disk-0", "obelisk,pyramid")
            further = ",".join(f"{folder}/disk-{number}" for number in range(1, disks))
            node.flags = [f"--disks={further}"] if further else []
            try:
                # The first start writes the files of the WALs.
                with temporary_log(node.start().kafka, 1, 64) as log:
                    node.stop()
                    node.variables = run.preloading("slow_disks")
                    node.start()
                    megabytes = produced_megabytes_per_second(log, 64, run.seconds)
            finally:
                node.kill()
        return run.note(f"{disks} disks: MB/s", megabytes)

    for _ in run.rounds:
        run.note("8 disks ÷ 1", rate(8) / rate(1))


def thread_times(node: Node) -> list[int]:
    threads = Path(f"/proc/{node.pid}/task").iterdir()
    return [int((thread / "schedstat").read_text().split()[0]) for thread in threads]


def many_cores(run: Run) -> None:
    """64 connections write 64 partitions. A thread with a large share would limit a large machine."""
    flags = ["--partitions=64", "--connections=64", "--batch-bytes=65536", "--seconds=4"]

    def microseconds(cores: int) -> float:
        with tempfile.TemporaryDirectory(dir=run.folder) as folder:
            node = Node(run.binary, folder, "node", "obelisk,pyramid")
            node.settings["cores"] = str(cores)
            try:
                with temporary_log(node.start().kafka, 1, 64) as log:
                    records, times = run.bench("produce", log, flags)["records"], thread_times(node)
            finally:
                node.kill()
        run.note(f"cores={cores}: share of the busiest thread", max(times) / sum(times))
        return run.note(f"cores={cores}: µs for a record", sum(times) / 1000 / records)

    for _ in run.rounds:
        run.note("64 cores ÷ 2", microseconds(64) / microseconds(2))


def sparse_file(path: Path, length: int, start: bytes = b"") -> None:
    path.write_bytes(start)
    os.truncate(path, length)


def add_sparse_segments(partition: Path, store: bytes, end: int) -> None:
    """Writes the files of docs/formats.md. The indexes have only a header, so a start that read one
    would scan its empty segment, and refuse the partition."""
    place = struct.pack("<IQQ", 1, int(partition.parent.name), int(partition.name))
    summary = place
    for _ in range(SEGMENTS_PER_PARTITION):
        base, end = end, end + SEGMENT_RECORDS
        facts = struct.pack("<QQQ", SEGMENT_BYTES, end, 0)
        header = b"PYRAOFFS" + struct.pack("<IIQ", 0, 1, INDEX_ENTRIES) + facts + b"\1"
        sparse_file(partition / f"{base:020}.segment", SEGMENT_BYTES)
        sparse_file(partition / f"{base:020}.offsets", 56 + 16 * INDEX_ENTRIES, header)
        sparse_file(partition / f"{base:020}.times", 32 + 8 * INDEX_ENTRIES)
        summary += struct.pack("<QQ", base, 0) + facts
        summary += struct.pack("<qII", int(time.time() * 1000), 1, 2)
    checksum = struct.pack("<I", crc32c(store + summary))
    (partition / "sealed").write_bytes(b"PYRASEAL" + checksum + summary)
    active = (place + struct.pack("<Q", end) + store).ljust(116, b"\0")
    checksum = struct.pack("<I", crc32c(active))
    (partition / f"{end:020}.segment").write_bytes(b"PYRASEG1" + checksum + active)


def cold_start(run: Run) -> None:
    """Each partition has one real segment, and sparse ones after it. Needs root to drop the caches."""
    with single_node(run.binary, run.folder) as node:
        filled_log(run, node, PARTITIONS, 20)

        def ends() -> list[int]:
            def served() -> list[int]:
                partitions = node.request("/v1/logs/large")["partitions"]
                found = [one["high"] for one in partitions if one["high"] is not None]
                return found if len(found) == PARTITIONS else []

            wait_until(served, "all partitions are served")
            return served()

        node.start()
        real_ends = ends()
        node.stop()
        store = tomllib.loads((node.data / "node.toml").read_text())["store_id"]
        [log] = {path.parent for path in node.data.glob(f"pyramid/logs/*/{PARTITIONS - 1}")}
        for number, end in enumerate(real_ends):
            add_sparse_segments(log / str(number), int(store, 16).to_bytes(16, "little"), end)
        node.settings["column_files"] = "false"
        for _ in run.rounds:
            os.sync()
            Path("/proc/sys/vm/drop_caches").write_text("3")
            began = time.monotonic()
            node.start()
            assert ends() == [end + SEGMENTS_PER_PARTITION * SEGMENT_RECORDS for end in real_ends]
            run.note("seconds until all partitions are served", time.monotonic() - began)
            run.note("peak memory in MB", node.peak_memory_mb())
            node.stop()
