"""A consumer of @platformatic/kafka while a Pyramid dies and returns."""

import time

from consumer_protocol.group import LOG, Group, Member
from consumer_protocol.writer import Writer
from scenario.checks import eventually, note
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.site import Site

PARTITIONS = 6


def wait_for_each_partition(member: Member) -> None:
    since_s = time.monotonic()

    def partitions() -> set[str]:
        assert member.process.poll() is None, "the consumer has ended"
        return {event.text for event in member.events("read", since_s=since_s + 0.5)}

    eventually(partitions, lambda seen: len(seen) == PARTITIONS, "records of each partition")


def a_consumer_outlives_a_node(site: Site) -> None:
    cluster = Cluster(site, 3, group_heartbeat_interval="300ms").start()
    writer, group = Writer(cluster.running(), PARTITIONS), Group(site, cluster.bootstrap())
    log, member = Log(cluster, LOG), group.add_platformatic(reopens=True)

    def leaders() -> list[str]:
        return [one["leader"] for one in log.partitions()]

    wait_for_each_partition(member)
    log.wait_in_sync()
    Log(cluster, "__groups").wait_in_sync()
    note(f"the leaders are {leaders()}")
    name = f"pyramid-{1 + site.seed % 3}"
    cluster.kill(name)
    note(str(eventually(leaders, lambda seen: all(seen) and name not in seen, "new leaders")))
    wait_for_each_partition(member)
    cluster.start_pyramids(name)
    note(str(eventually(leaders, lambda seen: name in seen, "the return of a partition")))
    wait_for_each_partition(member)
    group.check(writer.finish())
    note(f"its errors were {member.events('error')}")
