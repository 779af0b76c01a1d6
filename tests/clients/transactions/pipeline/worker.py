"""A worker that negates numbers, and commits its offsets with its outputs."""

import os
import sys
import time
from functools import partial

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition
from scenario.checks import TIMEOUT_S, note

from ..clients import SHORT_TIMEOUT_MS, repeat, settings, transactional_producer
from ..workers import EXIT_RESTART

INPUT, OUTPUT, GROUP = "numbers", "negated", "negators"
PARTITIONS = 4
BATCH_S = 0.03
# The first worker keeps its transactional id. The second gets a new one at each start, so only
# the group fences it, and its successor must wait for its pending offsets (KIP-447).
SAME_ID, NEW_IDS = "same-id", "new-ids"


def process(consumer: Consumer, producer: Producer, batch: list[Message]) -> None:
    producer.begin_transaction()
    for message in batch:
        number = int(message.value() or b"")
        producer.produce(OUTPUT, str(-number), partition=number // PARTITIONS % PARTITIONS)
    ends = {message.partition() or 0: (message.offset() or 0) + 1 for message in batch}
    offsets = [TopicPartition(INPUT, partition, end) for partition, end in ends.items()]
    group = consumer.consumer_group_metadata()
    repeat(partial(producer.send_offsets_to_transaction, offsets, group))
    producer.flush(TIMEOUT_S)
    # Makes it likely that a fault finds pending offsets.
    time.sleep(BATCH_S)
    repeat(producer.commit_transaction)
    print("committed")


def main(servers: str, name: str, instance: str) -> None:
    transactional_id = name if name == SAME_ID else f"{name}-{instance}"
    producer = transactional_producer(servers, transactional_id, SHORT_TIMEOUT_MS)
    own = {
        "group.id": GROUP,
        "group.instance.id": name,
        "enable.auto.commit": False,
        "auto.offset.reset": "earliest",
        "session.timeout.ms": 10_000,
        "heartbeat.interval.ms": 300,
    }
    consumer = Consumer({**settings(servers), **own})
    batch: list[Message] = []
    consumer.subscribe([INPUT], on_revoke=lambda *_: batch.clear())
    while True:
        batch.clear()
        end = time.monotonic() + BATCH_S
        while time.monotonic() < end and (message := consumer.poll(BATCH_S)) is not None:
            if message.error():
                raise KafkaException(message.error())
            batch.append(message)
        if batch:
            process(consumer, producer, batch)


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except KafkaException as error:
        note(str(error))
        os._exit(EXIT_RESTART)
