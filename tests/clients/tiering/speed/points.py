"""What a restore point of many partitions costs the producers."""

import json
import re
import time
from concurrent.futures import ThreadPoolExecutor

from scenario.cluster import Cluster
from scenario.log import Log

from ..servers.folder import Folder
from .run import Run, bench, report, report_ratio

PARTITIONS = 1_000
# The time between two points, with the default `tier_interval`.
INTERVAL_S = 280


def pause_ms(cluster: Cluster) -> float:
    """From the first request of the last hold to the last answer of its release."""
    trees = json.dumps([node.request("/v1/actors") for node in cluster.running()])
    return int(re.findall(r'"hold_us": ?"(\d+)"', trees)[0]) / 1e3


def restore_points(run: Run) -> None:
    """A round with a point also uploads the records of the load."""
    cluster = Cluster(run.site, 3, Folder(run.site.folder), tier_interval="1h").start()
    Log(cluster, "idle").create({}, partitions=PARTITIONS - 1)
    log = Log(cluster, "load").create({})
    cluster.run("backup", "now")
    flags = [f"--seconds={run.seconds}", "--batch-bytes=1024", "--in-flight=1", "--connections=8"]
    rates, pauses = {True: list[float](), False: list[float]()}, []
    for has_point in run.alternate(True, False):
        with ThreadPoolExecutor() as pool:
            load = pool.submit(bench, "produce", log, *flags)
            if has_point:
                time.sleep(run.seconds / 4)
                cluster.run("backup", "now")
                pauses.append(pause_ms(cluster))
            rates[has_point].append(load.result()["megabytes_per_second"])
    name = f"restore point of {PARTITIONS} partitions"
    report(f"{name}, pause in ms", pauses, "<= 20")
    report_ratio(f"{name}, MB/s in its {run.seconds} s", rates[True], rates[False], "")
    lost = [(1 - it / base) * run.seconds / INTERVAL_S for it, base in zip(*rates.values())]
    report(f"{name}, share of the throughput in {INTERVAL_S} s", lost, "<= 0.02")
