"""Partitions and restores that change their nodes."""

import subprocess

from nodes import TIMEOUT_S
from scenario.checks import equal, eventually
from scenario.site import Site

from ..cluster import Cluster
from ..known_log import KnownLog
from ..log import BACKED_UP, TIERED
from ..servers.gcs import Gcs
from ..servers.proxy import Once, Proxy


def without_local_records(site: Site) -> None:
    """The only replicas have no records: one log is tiered, and the other was emptied."""
    cluster = Cluster(site, Gcs(site.folder))
    tiered = KnownLog(cluster, "tiered").create({**TIERED, "local.retention.ms": "1"})
    emptied = KnownLog(cluster, "emptied").create(BACKED_UP)
    for log in [tiered, emptied]:
        log.write(200)
    tiered.wait_cold(0)
    emptied.delete_before(200)
    [added] = cluster.add_pyramids(1)
    cluster.run("node", "drain", "pyramid-1")
    for log in [tiered, emptied]:
        eventually(
            lambda: [replica["node"] for replica in log.partitions()[0]["replicas"]],
            lambda nodes: nodes == [added],
            f"the move of {log.name}",
        )
    cluster.kill("pyramid-1")
    for log in [tiered, emptied]:
        log.write(10)
        log.check()


def restore_without_node(site: Site) -> None:
    """The Pyramid that fills a partition never returns."""
    proxy = Proxy(site.folder)
    cluster = Cluster(site, proxy, 4)
    log = KnownLog(cluster, "rides").create(BACKED_UP)
    log.write(400)
    log.wait_uploaded()
    restored = log.expect_as("restored")
    prefix = f"{cluster.prefix}logs/{log.number + 1}/0/objects/"
    proxy.fault = reading = Once(
        lambda call: call.matches("GET", prefix), lambda call, _: cluster.kill(call.node)
    )
    words = ["log", "restore", log.name, "--as", restored.name]
    command = subprocess.Popen(cluster.command(*words), stdout=subprocess.DEVNULL)
    killed = reading.wait_ended().node
    equal(command.wait(2 * TIMEOUT_S), 0)
    nodes = {replica["node"] for replica in restored.partitions()[0]["replicas"]}
    equal(nodes, cluster.pyramids.keys() - {killed})
    restored.check()
