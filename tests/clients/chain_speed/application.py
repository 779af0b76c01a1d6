"""An ordinary application: an idempotent producer of 2,000 keyed records a second, and a consumer."""

import os
import statistics
import struct
import time
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from multiprocessing import get_context

from confluent_kafka import Consumer, Producer, TopicPartition
from scenario.checks import TIMEOUT_S
from scenario.cluster import three_pyramids

from .control import ControlSample, sample_machine
from .run import Log, Run, temporary_log

RECORDS_PER_SECOND = 2_000
# The clients open their connections in this time. Its records are not counted.
WARM_UP_S = 3
TIME = struct.Struct("d")
PADDING = bytes(1000 - TIME.size)


@dataclass(frozen=True)
class Round:
    began: float
    ended: float
    processor_s: float
    delays_ms: list[float]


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
        ProcessPoolExecutor(2, get_context("spawn")) as pool,
    ):

        def processor_s() -> float:
            return sum(pyramid.processor_s() for pyramid in pyramids)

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
        seconds = WARM_UP_S + len(run.rounds) * run.seconds
        sent = pool.submit(produce, log, seconds)
        # Its result must arrive after the last round.
        control = pool.submit(sample_machine, run.folder, seconds + WARM_UP_S)
        # Other work of this thread would count as a delay, so it has none between the rounds.
        delays_ms(consumer, (WARM_UP_S - 1) * RECORDS_PER_SECOND)
        used_before, earlier = processor_s(), produces()
        delays_ms(consumer, RECORDS_PER_SECOND)
        rounds: list[Round] = []
        for _ in run.rounds:
            began, before = time.monotonic(), processor_s()
            delays = delays_ms(consumer, run.seconds * RECORDS_PER_SECOND)
            rounds.append(Round(began, time.monotonic(), processor_s() - before, delays))
        if not run.other:
            used = processor_s() - used_before
            count, waited = (now - then for now, then in zip(produces(), earlier))
            run.note("three nodes: µs for a produce", 1e6 * used / count)
            run.note("ms until a produce is answered", 1000 * waited / count)
        sent.result()
        consumer.close()
        for one in rounds:
            note_round(run, one, control.result())


def note_round(run: Run, one: Round, control: list[ControlSample]) -> None:
    percentiles = statistics.quantiles(one.delays_ms, n=100)
    if not run.other:
        run.note("three nodes: µs for a record", 1e6 * one.processor_s / len(one.delays_ms))
    run.note("p50 in ms", percentiles[49])
    run.note("p99 in ms", percentiles[98])
    run.note("longest delay in ms", max(one.delays_ms))
    # A consumer that has fallen behind outlasts the control.
    if samples := [sample for sample in control if one.began <= sample.at <= one.ended]:
        run.note("control: longest sync in ms", max(it.sync_ms for it in samples))
        run.note("control: latest wake-up in ms", max(it.late_wake_up_ms for it in samples))
