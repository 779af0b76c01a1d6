"""Kafka, HTTP, the command line, lookups and SQL show no aborted or open record."""

from scenario.checks import equal, note
from scenario.cluster import Cluster
from scenario.site import Site

from .clients import LONG_TIMEOUT_MS
from .faults import wait_until_none_is_open
from .known_log import KnownLog, Writer, interleave


def only_committed_records_are_read(site: Site) -> None:
    cluster = Cluster(site, 3).start()
    log = KnownLog(cluster, "events", 1000).create({"segment.bytes": "65536"})
    first, second = Writer(log, "first"), Writer(log, "second")
    note("an open transaction in a log without markers")
    log.write("shared")
    first.write("shared", "open")
    log.check()
    columns = "state, producer_epoch, timeout_ms, partitions, groups"
    rows = cluster.sql(f"SELECT {columns} FROM sys.transactions ORDER BY transactional_id")
    equal(rows, [f"Ongoing,0,{LONG_TIMEOUT_MS},1,0", f"Empty,0,{LONG_TIMEOUT_MS},0,0"])
    first.abort()
    interleave(first, second, 40)
    log.check()

    note("an open transaction in the middle of a committed one")
    second.write("shared")
    first.write("shared", "open")
    second.write("shared", "delayed").commit()
    log.write("plain")
    log.check()
    cluster.kill(leader := log.leader())
    with cluster.expecting_outages():
        log.check()
    cluster.start_pyramids(leader)
    for name in cluster.pyramids:
        cluster.kill(name)
    cluster.start_pyramids(*cluster.pyramids)
    with cluster.expecting_outages():
        log.check()
    first.write("shared").commit()
    log.check()

    note("a clean restart with only plain records in the active segment")
    log.write(*["plain"] * 150)
    cluster.restart()
    log.check()
    wait_until_none_is_open(cluster)
