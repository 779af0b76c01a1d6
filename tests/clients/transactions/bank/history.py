"""What the tellers have asked for, and which answers they got. Times are monotonic seconds."""

import json
import math
import os
import time
from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple

LOGS = ["checking", "savings"]
PARTITIONS = 3
SCHEMA = "transfer BIGINT, account BIGINT, amount BIGINT"


class Entry(NamedTuple):
    """One record of a transfer."""

    transfer: int
    account: int
    amount: int

    @property
    def log(self) -> str:
        return LOGS[self.account % len(LOGS)]

    @property
    def partition(self) -> int:
        return self.account % PARTITIONS

    def encode(self) -> bytes:
        return json.dumps(self._asdict()).encode()


@dataclass
class Transfer:
    entries: list[Entry]
    commit_sent_at: float = math.inf
    acknowledged_at: float = math.inf
    # An answer has said that the transfer is not committed.
    is_refused: bool = False


def report(event: str, instance: int, entries: Iterable[Entry] = ()) -> None:
    """Uses one write, so that a kill leaves no partial line."""
    os.write(1, json.dumps([event, instance, time.monotonic(), list(entries)]).encode() + b"\n")


def parse(lines: Iterable[str]) -> list[Transfer]:
    """Reads the reports of all instances of one transactional id.

    Another instance can fence a producer between its commit and the repetition of that request.
    So `fenced` is a refusal only if no other instance can have done that.
    """
    transfers: list[Transfer] = []
    current: dict[int, Transfer] = {}
    starting: set[int] = set()
    undisputed = None
    for event, instance, at, entries in map(json.loads, lines):
        match event:
            case "starting":
                undisputed = None if starting else instance
                starting.add(instance)
            case "started":
                starting.remove(instance)
            case "begun":
                current[instance] = Transfer([Entry(*entry) for entry in entries])
                transfers.append(current[instance])
            case "committing":
                current[instance].commit_sent_at = at
            case "committed":
                current.pop(instance).acknowledged_at = at
            case "aborted":
                current.pop(instance).is_refused = True
            case "fenced":
                current.pop(instance).is_refused = instance == undisputed
            case _:
                raise ValueError(f"unknown event {event}")
    return transfers
