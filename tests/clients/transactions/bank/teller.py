"""A worker that moves money between accounts until it is killed or fenced."""

import os
import sys
import time
from itertools import count
from random import Random

from confluent_kafka import KafkaError, KafkaException, Producer
from scenario.checks import TIMEOUT_S, note

from ..clients import SHORT_TIMEOUT_MS, repeat, transactional_producer
from ..workers import EXIT_RESTART
from .history import Entry, report

ACCOUNTS = range(24)
ABORTED_SHARE = 0.2
TRANSFERS_PER_INSTANCE = 1_000_000


def plan(transfer: int, random: Random) -> list[Entry]:
    """There is only one debit, so no part of a transfer has the sum 0."""
    payer, *payees = random.sample(ACCOUNTS, random.randint(2, 5))
    credits = [Entry(transfer, payee, random.randint(1, 1000)) for payee in payees]
    return [Entry(transfer, payer, -sum(entry.amount for entry in credits)), *credits]


def attempt(producer: Producer, instance: int, entries: list[Entry], random: Random) -> str:
    """Returns the outcome. Some aborts begin while records are in flight."""
    is_flushed = False
    try:
        producer.begin_transaction()
        for entry in entries:
            producer.produce(entry.log, entry.encode(), partition=entry.partition)
            time.sleep(random.uniform(0, 0.01))
        if random.random() < 0.5:
            is_flushed = producer.flush(TIMEOUT_S) == 0
        if random.random() > ABORTED_SHARE:
            report("committing", instance)
            repeat(producer.commit_transaction)
            return "committed"
    except KafkaException as error:
        note(f"transfer {entries[0].transfer}: {error}")
        if error.args[0].fatal():
            raise
    try:
        repeat(producer.abort_transaction)
    except KafkaException as error:
        if is_flushed or error.args[0].code() != KafkaError.INVALID_TXN_STATE:
            raise
        # A failover has lost the start of the transaction, so the abort seems to contradict the
        # commit before it. The checker still demands that the transfer is atomic.
        note(f"transfer {entries[0].transfer}: {error}")
        os._exit(EXIT_RESTART)
    return "aborted"


def main(servers: str, name: str, instance: int) -> None:
    random = Random(instance)
    report("starting", instance)
    producer = transactional_producer(servers, name, SHORT_TIMEOUT_MS)
    report("started", instance)
    try:
        for transfer in count(instance * TRANSFERS_PER_INSTANCE):
            entries = plan(transfer, random)
            report("begun", instance, entries)
            report(attempt(producer, instance, entries, random), instance)
    except KafkaException as error:
        if error.args[0].code() != KafkaError._FENCED:
            raise
        report("fenced", instance)
        os._exit(EXIT_RESTART)


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], int(sys.argv[3]))
