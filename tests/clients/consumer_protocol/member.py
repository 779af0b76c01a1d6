"""A member by confluent-kafka. It prints its events as `group.Event` reads them.

Arguments: its settings in JSON, its subscription, and a file. While this file exists, the member
does not finish a revocation. SIGTERM makes it leave.
"""

import json
import signal
import sys
import time
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition
from scenario.checks import wait_until


def report(kind: str, text: str, offset: int | None = None) -> None:
    print(json.dumps([time.monotonic(), kind, text, offset]), flush=True)


def report_each(kind: str, partitions: list[TopicPartition]) -> None:
    for one in partitions:
        report(kind, f"{one.topic}/{one.partition}")


def main(settings: str, subscription: str, hold: str) -> None:
    def assign(_: Consumer, partitions: list[TopicPartition]) -> None:
        report_each("assigned", partitions)
        # librdkafka delivers a pending assignment inside `close`, and never revokes it.
        if is_closing:
            report_each("released", partitions)

    def revoke(_: Consumer, partitions: list[TopicPartition]) -> None:
        report_each("revoking", partitions)
        wait_until(lambda: not Path(hold).exists(), "the permission to release")
        report_each("released", partitions)

    is_closing = False
    signals: list[int] = []
    signal.signal(signal.SIGTERM, lambda number, _: signals.append(number))
    consumer = Consumer(json.loads(settings))
    consumer.subscribe([subscription], on_assign=assign, on_revoke=revoke)
    while not signals:
        if (message := consumer.poll(0.05)) is None:
            continue
        if message.error():
            report("error", str(message.error()))
        else:
            report("read", f"{message.topic()}/{message.partition()}", message.offset())
    is_closing = True
    consumer.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
