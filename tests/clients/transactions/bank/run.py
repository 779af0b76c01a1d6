"""Tellers move money under faults, while a consumer and SQL on each Pyramid read."""

import json
import math
import time
from collections import Counter
from contextlib import closing

from scenario.checks import TIMEOUT_S, equal_lines, eventually
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.site import Site

from ..background import repeating
from ..clients import Reader, Record, read_all, transactional_producer
from ..faults import Faults, kill_obelisk_if_even, wait_until_none_is_open
from ..workers import Workers
from . import teller
from .auditor import Auditor
from .checker import Read, check
from .history import LOGS, PARTITIONS, SCHEMA, Entry, Transfer, parse

DEPOSITS = [Entry(0, account, 1_000_000) for account in teller.ACCOUNTS]
TELLERS = 4


def deposit(cluster: Cluster) -> Transfer:
    producer = transactional_producer(cluster.bootstrap(), "deposit")
    producer.begin_transaction()
    for entry in DEPOSITS:
        producer.produce(entry.log, entry.encode(), partition=entry.partition)
    producer.commit_transaction(TIMEOUT_S)
    return Transfer(DEPOSITS, commit_sent_at=0, acknowledged_at=time.monotonic())


def transfers_are_atomic(has_obelisk: bool, site: Site) -> None:
    # A run with an even seed has no Obelisk.
    seed = 2 * site.seed - has_obelisk
    cluster = Cluster(site, 3).start()
    # Transactions span segments, and restarts read sealed ones.
    settings = {"segment.ms": "3000"}
    logs = [
        Log(cluster, name).create(settings, partitions=PARTITIONS, schema=SCHEMA) for name in LOGS
    ]
    transfers = [deposit(cluster)]
    names = [f"teller-{seed}-{at}" for at in range(TELLERS)]
    # On a busy machine, the first producer does not wait until all coordinators have their ids.
    for name in names:
        transactional_producer(cluster.bootstrap(), name)
    kill_obelisk_if_even(cluster, seed)
    tellers = Workers(cluster, teller.__name__, names)
    auditors = [Auditor(node) for node in cluster.running()]
    with (
        cluster.expecting_outages(),
        closing(Reader(cluster.bootstrap(), LOGS, PARTITIONS)) as reader,
    ):
        with repeating(0.3, reader.poll, *(auditor.query for auditor in auditors)):
            with repeating(0.1, tellers.restart_ended):
                Faults(seed, logs[0], tellers).run()
            assert all(auditor.reads for auditor in auditors), "a node has answered no query"
            tellers.kill_all()
            wait_until_none_is_open(cluster)
        for auditor in auditors:
            eventually(auditor.query, bool, "a query after the faults")
        for name in tellers.names:
            transfers += parse(tellers.output(name).read_text().splitlines())
        final = read_all(cluster.bootstrap(), LOGS, PARTITIONS)
        summary = check_history(transfers, final, auditors)
        eventually(lambda: len(reader.poll()), lambda count: count >= len(final), "the consumer")
        equal_lines([str(one) for one in sorted(reader.records)], [str(one) for one in final])
    print(f"       bank-{seed}: {summary}")


def check_history(transfers: list[Transfer], records: list[Record], auditors: list[Auditor]) -> str:
    """Returns the counts of the run."""
    entries = [Entry(**json.loads(record.value)) for record in records]
    final = Read("the final read", math.inf, math.inf, entries)
    queries = [read for auditor in auditors for read in auditor.reads]
    anomalies = list(check(transfers, sum(entry.amount for entry in DEPOSITS), final, queries))
    assert not anomalies, "\n".join(
        map(str, [Counter(one.kind for one in anomalies), *anomalies[:8]])
    )
    committed = sum(one.acknowledged_at < math.inf for one in transfers)
    aborted = sum(one.is_refused for one in transfers)
    interrupted = len(transfers) - committed - aborted
    assert committed and aborted and interrupted, (committed, aborted, interrupted)
    return (
        f"{committed} committed, {aborted} aborted, {interrupted} interrupted; "
        f"{len(queries)} queries checked, {sum(one.failures for one in auditors)} failed"
    )
