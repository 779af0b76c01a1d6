"""Measures the console with 10,000 partitions, and with a log that takes 100,000 records a second."""

import argparse
import os
import subprocess
import tempfile
import time
from pathlib import Path
from statistics import median
from threading import Event, Thread

from playwright.sync_api import Page
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.site import Site

from .browser import open_console, visit

RECORDS_PER_S, BURSTS_PER_S = 100_000, 50
# This address has no view, so the page asks for almost nothing.
NO_VIEW = "nothing"
VIEWS = [
    "",
    "logs",
    "logs/events?follow=1",
    "logs/events/keys?key=7",
    "logs/events/partitions",
    "sql",
    "groups",
    "groups/readers",
    "actors",
    "programs",
]
TIME_UNTIL_PAINTED = """async (view) => {
    const start = performance.now();
    location.hash = `#/${view}`;
    do await new Promise(requestAnimationFrame);
    while (!document.querySelector('.card') || document.querySelector('.loading'));
    await new Promise(requestAnimationFrame);
    const failure = document.querySelector('[role=alert]');
    if (failure) throw new Error(failure.textContent);
    return performance.now() - start;
}"""


def open_ms(page: Page, view: str) -> float:
    visit(page, NO_VIEW)
    page.wait_for_timeout(300)
    return float(page.evaluate(TIME_UNTIL_PAINTED, view))


def heap_mb(page: Page) -> float:
    session = page.context.new_cdp_session(page)
    session.send("HeapProfiler.collectGarbage")
    return float(session.send("Runtime.getHeapUsage")["usedSize"]) / 1e6


def core_percent(page: Page, cluster: Cluster, seconds: float) -> float:
    node = cluster.running()[0]
    before = node.processor_s()
    page.wait_for_timeout(1000 * seconds)
    return float(100 * (node.processor_s() - before) / seconds)


def measure(cluster: Cluster, watched: list[str], seconds: float) -> None:
    cluster.run("group", "reset", "readers", "--log=events", "--to-earliest")
    with open_console(f"http://{cluster.running()[0].http}/") as page:
        for view in VIEWS:
            print(f"#/{view}: appears in {median(open_ms(page, view) for _ in range(3)):.0f} ms")
        for view in [NO_VIEW, *watched, NO_VIEW]:
            visit(page, view)
            page.wait_for_timeout(2000)
            before, percent = heap_mb(page), core_percent(page, cluster, seconds)
            print(
                f"#/{view}: the node uses {percent:.1f} % of a core; heap {before:.1f} to {heap_mb(page):.1f} MB"
            )


def produce(cluster: Cluster, stop: Event) -> None:
    burst = "".join(f"{n}:{'x' * 100}\n" for n in range(RECORDS_PER_S // BURSTS_PER_S)).encode()
    with subprocess.Popen(
        ["kcat", "-P", "-K:", "-b", cluster.bootstrap(), "-t", "events"], stdin=subprocess.PIPE
    ) as kcat:
        assert kcat.stdin
        start, bursts = time.monotonic(), 0
        while not stop.wait(start + bursts / BURSTS_PER_S - time.monotonic()):
            kcat.stdin.write(burst)
            bursts += 1
    print(
        f"the log took {bursts * RECORDS_PER_S / BURSTS_PER_S / (time.monotonic() - start):.0f} records a second"
    )


def main(site: Site, seconds: float) -> None:
    print("10,000 partitions")
    cluster = Cluster(site, 3).start()
    Log(cluster, "events").create({}, partitions=10_000)
    measure(cluster, ["", "logs", "logs/events?follow=1", "groups/readers", "actors"], seconds)
    cluster.destroy()
    print("a busy log")
    cluster, stop = Cluster(site, 3).start(), Event()
    Log(cluster, "events").create({}, partitions=6)
    (producer := Thread(target=produce, args=(cluster, stop), daemon=True)).start()
    measure(cluster, ["", "logs/events?follow=1"], seconds)
    stop.set()
    producer.join()
    cluster.destroy()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument(
        "--seconds", type=float, default=45, help="for how long each view stays open"
    )
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        main(Site(given.binary, Path(folder)), given.seconds)
