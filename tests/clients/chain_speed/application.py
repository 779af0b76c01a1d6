"""An ordinary application: an idempotent producer of 2,000 keyed records a second, and a consumer."""

import os
import statistics
import struct
import time
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context

from confluent_kafka import Consumer, Producer, TopicPartition
from nodes import TIMEOUT_S, three_pyramids

from .run import Log, Run, temporary_log

RECORDS_PER_SECOND = 2_000
# The clients open their connections in this time. Its records are not counted.
WARM_UP_S = 3
TIME = struct.Struct("d")
PADDING = bytes(1000 - TIME.size)


def produce(log: Log, seconds: float) -> None:
    """Each record has the time at which it was sent."""
    producer = Producer({"bootstrap.servers": log.leader, "enable.idempotence": True})
    began = time.monotonic()
    for sent in range(int(seconds * RECORDS_PER_SECOND)):
        if began + sent / RECORDS_PER_SECOND > time.monotonic():
            producer.poll(0)
            time.sleep(0.001)
        producer.produce(log.name, TIME.pack(time.monotonic()) + PADDING, key=str(sent))
    assert producer.flush(TIMEOUT_S) == 0


def delays_ms(consumer: Consumer, records: int) -> list[float]:
    deadline = time.monotonic() + records / RECORDS_PER_SECOND + TIMEOUT_S
    delays: list[float] = []
    while len(delays) < records:
        assert time.monotonic() < deadline, "records are missing"
        if (message := consumer.poll(0.1)) is not None and (value := message.value()):
            delays.append(1000 * (time.monotonic() - TIME.unpack_from(value)[0]))
    return delays


def measure(run: Run, partitions: int) -> None:
    with (
        three_pyramids(run.binary, run.folder) as pyramids,
        temporary_log(run.other or pyramids[0].kafka, 3, partitions) as log,
        ProcessPoolExecutor(1, get_context("spawn")) as pool,
    ):

        def produces() -> tuple[float, float]:
            """The number of requests, and the seconds until their answers."""
            name = 'pyralog_kafka_request_seconds_{}{{api="Produce"}}'
            nodes = [] if run.other else pyramids
            count, seconds = (
                sum(node.metric(name.format(part)) for node in nodes) for part in ["count", "sum"]
            )
            return count, seconds

        os.sync()
        settings = {"group.id": log.name, "enable.auto.commit": False}
        consumer = Consumer({"bootstrap.servers": log.leader, **settings})
        consumer.assign([TopicPartition(log.name, at, 0) for at in range(partitions)])
        sent = pool.submit(produce, log, WARM_UP_S + len(run.rounds) * run.seconds)
        delays_ms(consumer, WARM_UP_S * RECORDS_PER_SECOND)
        for _ in run.rounds:
            before, earlier = sum(pyramid.processor_s() for pyramid in pyramids), produces()
            delays = delays_ms(consumer, run.seconds * RECORDS_PER_SECOND)
            used = sum(pyramid.processor_s() for pyramid in pyramids) - before
            percentiles = statistics.quantiles(delays, n=100)
            if not run.other:
                run.note("three nodes: µs for a record", 1e6 * used / len(delays))
                count, seconds = (now - then for now, then in zip(produces(), earlier))
                run.note("three nodes: µs for a produce", 1e6 * used / count)
                run.note("ms until a produce is answered", 1000 * seconds / count)
            run.note("p50 in ms", percentiles[49])
            run.note("p99 in ms", percentiles[98])
            run.note("longest delay in ms", max(delays))
        sent.result()
        consumer.close()
