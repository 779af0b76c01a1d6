"""Members of the consumer protocol (KIP-848) while nodes are killed during drains.

The members keep librdkafka's debug log, which shows why a partition is not fetched.
"""

import time
from random import Random

from consumer_protocol.group import CONSUMER, GROUP, LOG, Group
from consumer_protocol.writer import Writer
from scenario.checks import eventually, note
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.site import Site

PARTITIONS, ROUNDS = 12, 3
SETTINGS = {**CONSUMER, "debug": "consumer,topic,fetch,broker,metadata"}


def wait_for_commits(cluster: Cluster, group: Group) -> None:
    """Waits until each partition has a commit after its present end."""
    ends = eventually(
        lambda: [one["high"] for one in Log(cluster, LOG).partitions()], all, "the ends"
    )

    def behind() -> list[int]:
        rows = cluster.sql('SELECT "partition", committed FROM sys.group_offsets')
        commits = {int(at): int(offset or 0) for at, offset in (row.split(",") for row in rows)}
        return [at for at, end in enumerate(ends) if commits.get(at, 0) <= end]

    try:
        eventually(behind, lambda partitions: not partitions, "commits of these partitions")
    except TimeoutError:
        for member in group.members:
            last = {event.text: event.offset for event in member.events("read")}
            note(f"{member.name} has {member.partitions()}, and has read up to {last}")
        note(cluster.run("group", "describe", GROUP) + cluster.run("log", "describe", LOG))
        raise


def each_partition_gets_commits(site: Site) -> None:
    cluster, random = Cluster(site, 4, raft_election_timeout_ms="300").start(), Random(site.seed)
    writer, group = Writer(cluster.running(), PARTITIONS), Group(site, cluster.bootstrap())
    for _ in range(3):
        group.add_confluent(SETTINGS)
    wait_for_commits(cluster, group)
    with cluster.expecting_outages():
        for _ in range(ROUNDS):
            drained = random.choice(list(cluster.pyramids))
            note(f"draining {drained}")
            cluster.run("node", "drain", drained)
            time.sleep(random.uniform(0, 2))
            killed = random.sample(list(cluster.pyramids), random.choice([1, 1, 2, 4]))
            for name in killed:
                cluster.kill(name)
            # In the longest outage, a node leaves Metadata.
            time.sleep(random.choice([0, 1, 6]))
            cluster.start_pyramids(*killed)
            wait_for_commits(cluster, group)
            cluster.run("node", "drain", drained, "--cancel")
    group.check(writer.finish())
