"""Consumers of Pyralog and of another cluster, in turn."""

import os
import statistics
import struct
import time
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from multiprocessing import get_context

from confluent_kafka import Consumer, Producer, TopicPartition
from scenario.checks import TIMEOUT_S
from scenario.cluster import three_pyramids

from .run import Log, Run, temporary_log

PARTITIONS = 12
SECONDS = 3
TIME = struct.Struct("d")
PADDING = bytes(1000 - TIME.size)


def two_logs(run: Run, stack: ExitStack, copies: int, partitions: int) -> dict[str, Log]:
    pyramids = stack.enter_context(three_pyramids(run.binary, run.folder))
    addresses = {"Pyralog": pyramids[0].kafka, "other": run.other}
    return {
        name: stack.enter_context(temporary_log(at, copies, partitions))
        for name, at in addresses.items()
    }


def consume(run: Run) -> None:
    """Reads 500 MB from the page cache of one node."""
    with ExitStack() as stack:
        logs = two_logs(run, stack, 1, 1)
        for log in logs.values():
            run.bench("produce", log, ["--batch-bytes=100000", "--total-bytes=500000000"])
            for _warm_up in range(5):
                run.bench("consume", log, [f"--fetch-bytes={1 << 20}"])
        for _ in run.rounds:
            for mebibytes in [1, 16]:
                for name, log in logs.items():
                    report = run.bench("consume", log, [f"--fetch-bytes={mebibytes << 20}"])
                    run.note(
                        f"fetches of {mebibytes} MiB, {name}: MB/s", report["megabytes_per_second"]
                    )


def produce(log: Log, rate: float | None) -> int:
    """Each record has the time at which it was due. Returns the number of records."""
    # Idempotence limits the requests in flight. Without a limit, librdkafka sends more small
    # requests than a broker may be able to answer one after the other.
    settings = {"enable.idempotence": True, "queue.buffering.max.messages": 20_000}
    producer = Producer({"bootstrap.servers": log.leader, **settings})
    # These records open the connections.
    for partition in range(PARTITIONS):
        producer.produce(log.name, b"", partition=partition)
    producer.flush(TIMEOUT_S)
    began, sent = time.monotonic(), 0
    while (now := time.monotonic()) < began + SECONDS:
        due = began + sent / rate if rate else now
        if due > now:
            producer.poll(0)
            time.sleep(0.001)
            continue
        try:
            producer.produce(log.name, TIME.pack(due) + PADDING, partition=sent % PARTITIONS)
            sent += 1
        except BufferError:
            producer.poll(0.001)
    assert producer.flush(TIMEOUT_S) == 0
    return sent


def transfer(pool: ProcessPoolExecutor, log: Log, rate: float | None) -> tuple[float, list[float]]:
    """Returns the records per second that arrive, and the percentiles of their delays in ms."""
    os.sync()
    settings = {"group.id": log.name, "enable.auto.commit": False, "fetch.queue.backoff.ms": 10}
    consumer = Consumer({"bootstrap.servers": log.leader, **settings})
    ends = [
        consumer.get_watermark_offsets(TopicPartition(log.name, at), TIMEOUT_S)[1]
        for at in range(PARTITIONS)
    ]
    consumer.assign([TopicPartition(log.name, at, end) for at, end in enumerate(ends)])
    # The first fetch may lack some partitions, and waits for half a second.
    consumer.poll(1)
    sent, deadline = pool.submit(produce, log, rate), time.monotonic() + TIMEOUT_S
    first = last = deadline
    delays: list[float] = []
    while not sent.done() or len(delays) < sent.result():
        assert time.monotonic() < deadline, "records are missing"
        messages = consumer.consume(1000, 0) or consumer.consume(1, 0.1)
        if times := [TIME.unpack_from(value)[0] for one in messages if (value := one.value())]:
            first, last = min(first, times[0]), time.monotonic()
            delays += [1000 * (last - due) for due in times]
    consumer.close()
    return len(delays) / (last - first), statistics.quantiles(delays, n=100)


def latency(run: Run) -> None:
    """From a producer to a consumer of librdkafka, at half of the highest rate of the slower system."""
    with ExitStack() as stack, ProcessPoolExecutor(1, get_context("spawn")) as pool:
        logs = two_logs(run, stack, 3, PARTITIONS)
        highest = [
            run.note(f"{name}: highest rate", max(transfer(pool, log, None)[0] for _ in range(3)))
            for name, log in logs.items()
        ]
        for _ in run.rounds:
            for name, log in logs.items():
                _rate, percentiles = transfer(pool, log, min(highest) / 2)
                run.note(f"{name}: p50 in ms", percentiles[49])
                run.note(f"{name}: p99 in ms", percentiles[98])
