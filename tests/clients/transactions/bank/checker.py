"""Compares the answers to the tellers, the queries and the final read."""

import math
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from .history import Entry, Transfer


@dataclass(frozen=True)
class Read:
    source: str
    began_at: float
    ended_at: float
    entries: list[Entry]


class Anomaly(NamedTuple):
    kind: str
    source: str
    subject: object


def check(
    transfers: list[Transfer], total: int, final: Read, queries: list[Read]
) -> Iterator[Anomaly]:
    for read in [final, *queries]:
        yield from check_read(transfers, total, read)
        for entry in set(read.entries) - set(final.entries):
            yield Anomaly("vanished", read.source, entry)


def check_read(transfers: list[Transfer], total: int, read: Read) -> Iterator[Anomaly]:
    unexplained = Counter(read.entries)
    for transfer in transfers:
        counts = [unexplained.pop(entry, 0) for entry in transfer.entries]
        if kind := classify(transfer, counts, read):
            yield Anomaly(kind, read.source, (counts, transfer))
    for entry in unexplained:
        yield Anomaly("invented", read.source, entry)
    if (found := sum(entry.amount for entry in read.entries)) != total:
        yield Anomaly("sum", read.source, found)


def classify(transfer: Transfer, counts: list[int], read: Read) -> str | None:
    """`counts` says how often the read has each entry of the transfer."""
    if not any(counts):
        return "lost" if transfer.acknowledged_at < read.began_at else None
    if transfer.commit_sent_at == math.inf:
        return "aborted"
    if transfer.commit_sent_at > read.ended_at:
        return "open"
    if transfer.is_refused:
        return "contradicted"
    if not all(counts):
        return "torn"
    return "doubled" if max(counts) > 1 else None
