"""Mirrors under kills."""

import random
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from scenario.checks import equal
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.site import Site

from .clients import send
from .mirror import Mirror


def kills_change_no_record(records: int, kills: int, site: Site) -> None:
    # A node that fails again and again is left out for up to 64 of these timeouts, and each start waits for that.
    timeout, chance = "300", random.Random(site.seed)
    old = Cluster(site, 3, raft_election_timeout_ms=timeout).start()
    Log(old, "orders").create({}, partitions=3)
    new = Mirror(site, old.bootstrap(), 3, raft_election_timeout_ms=timeout).start()
    new.mirror("create")
    done = [0]

    def paced() -> Iterator[int]:
        """Each kill happens while records arrive."""
        for number in range(records):
            while number > records * (done[0] + 1) // kills:
                time.sleep(0.01)
            if number % (records // kills // 50) == 0:
                time.sleep(0.02)
            yield number

    with old.expecting_outages(), new.expecting_outages(), ThreadPoolExecutor() as pool:
        sent = pool.submit(send, old.bootstrap(), "orders", paced())
        try:
            for done[0] in range(kills):
                time.sleep(chance.uniform(0.2, 0.8))
                cluster = [old, new][done[0] % 2]
                cluster.kill(name := Log(cluster, "orders").leader() if done[0] else "pyramid-1")
                time.sleep(chance.uniform(0, 1))
                cluster.start_pyramids(name)
        finally:
            done[0] = kills
        sent.result()
    for cluster in (old, new):
        Log(cluster, "orders").wait_in_sync()
    equal(new.assert_equals(old, "orders"), records)
    equal(new.mirror("verify").split()[-5:], [str(records), *"0000"])
