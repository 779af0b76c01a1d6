"""The latency of a small transaction, and of the commit of a wide one."""

import statistics
import time
from collections.abc import Callable
from functools import partial
from itertools import cycle

from chain_speed.run import Run, temporary_log

from .producer import Producer

ROUND_S = 2.5


def medians_ms(*steps: Callable[[], float]) -> list[float]:
    """The steps take turns, three times each. The first turn is a warm-up."""
    times: list[list[float]] = [[] for _ in steps]
    end = time.monotonic() + ROUND_S
    while time.monotonic() < end or len(times[0]) <= 3:
        for step, own in zip(steps, times):
            own += [step() for _ in range(3)]
    return [statistics.median(own[3:]) for own in times]


def one_record(run: Run, address: str) -> None:
    """The partitions take turns, so the coordinator is on the leader's node a third of the time."""
    with temporary_log(address, 3, 3) as log:
        turns = cycle([[0], [1], [2]])
        plain = Producer(address, log.name, is_transactional=False)
        producers = {
            "old protocol": Producer(address, log.name, is_transactional=True),
            "KIP-890": Producer(address, log.name, is_transactional=True, kip_890=True),
        }

        def transact(producer: Producer) -> float:
            return producer.write(next(turns)) + producer.commit()

        steps = [partial(transact, producer) for producer in producers.values()]
        for _ in run.rounds:
            plain_ms, *others_ms = medians_ms(lambda: plain.write(next(turns)), *steps)
            run.note("plain write: ms", plain_ms)
            for name, took_ms in zip(producers, others_ms):
                run.note(f"transaction of one record, {name}: ms", took_ms)
                run.note(f"  {name} / plain write (at most 5)", took_ms / plain_ms)


def many_partitions(run: Run, address: str) -> None:
    with temporary_log(address, 3, 100) as log:
        producer = Producer(address, log.name, is_transactional=True)

        def commit(partitions: int) -> float:
            producer.write(list(range(partitions)))
            return producer.commit()

        for _ in run.rounds:
            few_ms, many_ms = medians_ms(lambda: commit(3), lambda: commit(100))
            run.note("commit of 3 partitions: ms", few_ms)
            run.note("commit of 100 partitions: ms", many_ms)
            run.note("  100 partitions / 3 (at most 2)", many_ms / few_ms)
