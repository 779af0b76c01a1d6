"""How much of a slow line the uploads of a backlog use."""

import base64
import os
import time

from scenario.cluster import Cluster
from scenario.log import Log

from ..servers.slow_line import SlowLine
from .run import Run, report

LINE_BYTES_PER_S = 1_250_000
RECORD_BYTES = 100_000
# The partitions, and the records of each.
BACKLOGS = [(32, 9), (4, 400)]


def slow_line(run: Run) -> None:
    """Only the objects that a manifest names count. There is one round."""
    for partitions, records in BACKLOGS:
        line = SlowLine(run.site.folder, LINE_BYTES_PER_S)
        cluster = Cluster(run.site).start()
        log = Log(cluster, "backlog").create({}, partitions=partitions)
        for at in range(partitions * records):
            value = base64.b85encode(os.urandom(RECORD_BYTES)).decode()
            body = {"value": value, "partition": at % partitions}
            cluster.request("POST", f"{log.path}/records", body)
        cluster.store = line
        began, states = time.monotonic(), [{"uploaded_end": 0}]
        cluster.restart(tier_interval="5m")
        limit_s = 4 * partitions * records * RECORD_BYTES / LINE_BYTES_PER_S
        while any(one["uploaded_end"] != records for one in states):
            assert time.monotonic() < began + limit_s, states
            time.sleep(0.2)
            every = cluster.get("/v1/backup")["partitions"]
            states = [one for one in every if one["log"] == log.name] or states
        capacity = (time.monotonic() - began) * LINE_BYTES_PER_S
        stored = sum(one["bytes"] for one in states)
        name = f"10 Mbit/s, {stored / 1e6:.0f} MB in {partitions} partitions"
        report(f"{name}, share of the line", [stored / capacity], ">= 0.7")
        report(f"{name}, sent / stored", [line.carried_bytes / stored])
        cluster.destroy()
