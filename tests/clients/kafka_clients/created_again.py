"""A log is deleted, created again, and grows past the position of a running consumer."""

import signal

from consumer_protocol.group import LOG, NODE_SETTINGS, Group
from scenario.checks import TIMEOUT_S, equal, eventually, note
from scenario.cluster import STEADY, Cluster
from scenario.log import Log
from scenario.site import Site
from transactions.clients import idempotent_producer

PARTITIONS = 3


def create_and_fill(cluster: Cluster, count: int) -> None:
    log = Log(cluster, LOG).create({}, partitions=PARTITIONS)
    note(f"the new log has the epochs {[one['epoch'] for one in log.partitions()]}")
    producer = idempotent_producer(cluster.bootstrap())
    for at in range(count * PARTITIONS):
        producer.produce(LOG, b"x", partition=at % PARTITIONS)
    equal(producer.flush(TIMEOUT_S), 0)


def a_consumer_begins_anew(site: Site) -> None:
    cluster = Cluster(site, 3, **STEADY, **NODE_SETTINGS).start()
    group, before = Group(site, cluster.bootstrap()), 0
    create_and_fill(cluster, 2)
    member = group.add_confluent({"debug": "topic,fetch", "enable.auto.commit": False})
    for count in (2, 4, 6):
        if before:
            member.process.send_signal(signal.SIGSTOP)
            Log(cluster, LOG).delete()
            create_and_fill(cluster, count)
            member.process.send_signal(signal.SIGCONT)
        written = [(f"{LOG}/{at}", offset) for at in range(PARTITIONS) for offset in range(count)]
        last = set(written[count - 1 :: count])
        read = eventually(lambda: group.reads()[before:], last.issubset, "the last records")
        equal(sorted(read), written)
        before += len(read)
