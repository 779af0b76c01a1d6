"""One node that plans for 64 cores, or stores 20 TB."""

import os
import struct
import time
import tomllib
from pathlib import Path

from crc32c import crc32c
from nodes import Node, single_node

from .run import Log, Run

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
            node.environment = run.preloading("slow_read") | {"PYRALOG_PYRAMID_CORES": str(cores)}
            node.start()
            megabytes = run.bench("consume", log, flags)["megabytes_per_second"]
            node.stop()
            return run.note(f"cores={cores}: MB/s", megabytes)

        for _ in run.rounds:
            run.note("64 cores ÷ 2", rate(64) / rate(2))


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
            return [one["high_watermark"] for one in node.request("/v1/logs/large")["partitions"]]

        node.start()
        real_ends = ends()
        node.stop()
        store = tomllib.loads((node.data / "node.toml").read_text())["store_id"]
        [log] = {path.parent for path in node.data.glob(f"pyramid/logs/*/{PARTITIONS - 1}")}
        for number, end in enumerate(real_ends):
            add_sparse_segments(log / str(number), int(store, 16).to_bytes(16, "little"), end)
        node.environment = {**os.environ, "PYRALOG_PYRAMID_COLUMN_FILES": "false"}
        for _ in run.rounds:
            os.sync()
            Path("/proc/sys/vm/drop_caches").write_text("3")
            began = time.monotonic()
            node.start()
            run.note("seconds until the node is ready", time.monotonic() - began)
            assert ends() == [end + SEGMENTS_PER_PARTITION * SEGMENT_RECORDS for end in real_ends]
            run.note("peak memory in MB", node.peak_memory_mb())
            node.stop()
