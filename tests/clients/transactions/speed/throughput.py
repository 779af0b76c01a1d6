"""Throughput with periodic commits, and the speed of logs without transactions."""

import os
import time
from itertools import count

from chain_speed.run import BATCHES, SINGLE, SMALL_BATCHES, Run, temporary_log
from confluent_kafka import KafkaError, Producer
from scenario.checks import TIMEOUT_S, equal

from ..clients import settings

PARTITIONS = 3
ROUND_S = 2.0
COMMIT_INTERVAL_S = 0.1
# With smaller records, Python would limit the rate.
VALUE = os.urandom(16_000)
# A commit first empties the queue, so a long queue would make the commits rare.
QUEUE_KIB = 4096


def alternate(names: list[str], round_: int) -> list[str]:
    return names[::-1] if round_ % 2 else names


def produce(run: Run, address: str, log: str, is_transactional: bool) -> float:
    """Returns MB/s of librdkafka."""
    errors: list[KafkaError] = []
    own = {
        "enable.idempotence": True,
        "linger.ms": 1,
        "queue.buffering.max.kbytes": QUEUE_KIB,
        "on_delivery": lambda error, _: errors.append(error) if error else None,
        **({"transactional.id": log} if is_transactional else {}),
    }
    producer, numbers = Producer({**settings(address), **own}), count()
    if is_transactional:
        producer.init_transactions(TIMEOUT_S)

    def produce_until(end: float) -> None:
        if is_transactional:
            producer.begin_transaction()
        while time.monotonic() < end:
            if (len(producer) + 1) * len(VALUE) > QUEUE_KIB * 1024:
                producer.poll(0.001)
            else:
                producer.produce(log, VALUE, partition=next(numbers) % PARTITIONS)
        if is_transactional:
            producer.commit_transaction(TIMEOUT_S)

    # The warm-up opens the connections.
    produce_until(time.monotonic() + COMMIT_INTERVAL_S)
    producer.flush(TIMEOUT_S)
    os.sync()
    began, numbers, intervals = time.monotonic(), count(), 0
    while (elapsed_s := time.monotonic() - began) < ROUND_S:
        produce_until(began + (elapsed_s // COMMIT_INTERVAL_S + 1) * COMMIT_INTERVAL_S)
        intervals += 1
    equal((producer.flush(TIMEOUT_S), errors), (0, []))
    took_s = time.monotonic() - began
    if is_transactional:
        run.note("transactional producer: commits/s", intervals / took_s)
    return next(numbers) * len(VALUE) / took_s / 1e6


def periodic_commits(run: Run, address: str) -> None:
    for round_ in run.rounds:
        rates = {}
        with temporary_log(address, 3, PARTITIONS) as log:
            for name in alternate(["idempotent", "transactional"], round_):
                rate = produce(run, address, log.name, name == "transactional")
                rates[name] = run.note(f"{name} producer: MB/s", rate)
        run.note(
            "  transactional / idempotent (at least 0.9)",
            rates["transactional"] / rates["idempotent"],
        )


def plain_figures(run: Run, address: str) -> dict[str, float]:
    with temporary_log(address, 3) as log:
        single, small, large = (
            run.bench(
                "produce", log, [flag.replace("--seconds=2", "--seconds=1") for flag in flags]
            )
            for flags in (SINGLE, SMALL_BATCHES, BATCHES)
        )
        return {
            "single writes, ms": single["latency_ms"]["p50"],
            "small batches, MB/s": small["megabytes_per_second"],
            "large batches, MB/s": large["megabytes_per_second"],
            "consumer, MB/s": run.bench("consume", log, [])["megabytes_per_second"],
        }


def without_transactions(run: Run, current: str, earlier: str) -> None:
    for round_ in run.rounds:
        figures = {one: plain_figures(run, one) for one in alternate([current, earlier], round_)}
        for name, figure in figures[current].items():
            run.note(f"no transactions: {name}", figure)
            run.note(f"  {name} / earlier release", figure / figures[earlier][name])
