"""Tests the checker with planted histories of one transfer."""

import json

from scenario.checks import equal
from scenario.site import Site

from .checker import Read, check
from .history import Entry, parse

WHOLE = [Entry(1, 0, -5), Entry(1, 1, 5)]
# The time of an event is its position. An event with `other-` belongs to a second instance.
OPEN = "starting started begun"
UNKNOWN = f"{OPEN} committing"
COMMITTED = f"{UNKNOWN} committed"


def anomalies(events: str, final: list[Entry], *queries: Read) -> list[str]:
    lines = [
        json.dumps([event.removeprefix("other-"), event.count("other-"), at, WHOLE])
        for at, event in enumerate(events.split())
    ]
    found = check(parse(lines), 0, Read("final", 98, 99, final), list(queries))
    return sorted({anomaly.kind for anomaly in found})


def each_anomaly_is_found(_site: Site) -> None:
    equal(anomalies(COMMITTED, WHOLE), [])
    equal(anomalies(UNKNOWN, WHOLE), [])
    equal(anomalies(UNKNOWN, []), [])
    equal(anomalies(f"{OPEN} aborted", []), [])
    equal(anomalies(f"{UNKNOWN} other-starting fenced", WHOLE), [])
    equal(anomalies(f"other-starting {UNKNOWN} fenced", WHOLE), [])

    equal(anomalies(COMMITTED, []), ["lost"])
    equal(anomalies(COMMITTED, WHOLE * 2), ["doubled"])
    equal(anomalies(UNKNOWN, WHOLE[:1]), ["sum", "torn"])
    equal(anomalies(OPEN, WHOLE), ["aborted"])
    equal(anomalies(f"{OPEN} aborted", WHOLE), ["aborted"])
    equal(anomalies(f"{UNKNOWN} aborted", WHOLE), ["contradicted"])
    equal(anomalies(f"other-starting other-started {UNKNOWN} fenced", WHOLE), ["contradicted"])
    equal(anomalies(COMMITTED, [*WHOLE, Entry(2, 0, 0)]), ["invented"])

    equal(anomalies(COMMITTED, WHOLE, Read("SQL", 3.5, 5, []), Read("SQL", 2, 3.5, WHOLE)), [])
    equal(anomalies(COMMITTED, WHOLE, Read("SQL", 4.5, 5, [])), ["lost"])
    equal(anomalies(COMMITTED, WHOLE, Read("SQL", 2, 2.5, WHOLE)), ["open"])
    equal(anomalies(COMMITTED, WHOLE, Read("SQL", 3, 5, WHOLE[1:])), ["sum", "torn"])
    equal(anomalies(UNKNOWN, [], Read("SQL", 4, 5, WHOLE)), ["vanished"])
