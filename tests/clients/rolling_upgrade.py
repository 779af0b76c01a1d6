"""Upgrades a cluster node by node under load, as docs/operations.md describes.

    rolling_upgrade.py EARLIER_BINARY BINARY

The new release plans for eight cores, so it asks for several streams. Then each Pyramid gets a disk.
Fails if a record is lost, doubled or reordered, or if a partition acknowledges nothing for a second.
A schema above 64 KiB must be refused until the last node is upgraded.
A queue must keep its delayed and dead jobs, and work at each node after each step.
So must a mirror, a denial and the backup. At the end, a restore from the bucket must give all records.
"""

import sys
import tempfile
import threading
import time
from functools import partial
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition
from mirroring.upgrade import (
    check_mirror,
    check_upgraded_mirror,
    describe_source,
    prepare_mirror,
)
from queues.upgrade import check_queue, check_upgraded_queue, prepare_queue
from scenario.checks import TIMEOUT_S, wait_until
from scenario.cluster import three_pyramids
from scenario.node import Node, single_node
from scenario.web import Response
from security.upgrade import check_rules, check_upgraded_rules, prepare_rules
from tiering.servers.folder import Folder
from transactions.upgrade import check_readers, check_upgraded_cluster, prepare

LOG = "upgraded"
PARTITIONS = 6
GAP_MAX_S = 1.0
# By default the client itself waits up to a second before it asks for the new leader.
QUICK_RETRIES = {"retry.backoff.ms": 20, "retry.backoff.max.ms": 100, "log_level": 0}


class Load(threading.Thread):
    """An idempotent producer that writes numbered records to each partition."""

    def __init__(self, servers: str) -> None:
        super().__init__(daemon=True)
        settings = {"bootstrap.servers": servers, "enable.idempotence": True, **QUICK_RETRIES}
        self.producer = Producer(settings)
        self.stopped = threading.Event()
        self.sent = 0
        self.errors: list[KafkaError] = []
        self.acknowledged_at: dict[int, float] = {}
        self.longest_gap_s = 0.0

    def run(self) -> None:
        while not self.stopped.wait(0.002):
            for partition in range(PARTITIONS):
                done = partial(self.delivered, partition)
                self.producer.produce(LOG, str(self.sent), partition=partition, on_delivery=done)
            self.sent += 1
            self.producer.poll(0)
        assert self.producer.flush(TIMEOUT_S) == 0

    def delivered(self, partition: int, error: KafkaError | None, _message: Message) -> None:
        if error:
            self.errors.append(error)
            return
        now = time.monotonic()
        gap_s = now - self.acknowledged_at.get(partition, now)
        self.longest_gap_s = max(self.longest_gap_s, gap_s)
        self.acknowledged_at[partition] = now


def check_records(servers: str, log: str, count: int) -> None:
    consumer = Consumer({"bootstrap.servers": servers, "group.id": "check", "log_level": 0})
    consumer.assign([TopicPartition(log, partition, 0) for partition in range(PARTITIONS)])
    found: dict[int | None, list[int]] = {partition: [] for partition in range(PARTITIONS)}

    def has_all() -> bool:
        for message in consumer.consume(10_000, 0.5):
            found[message.partition()].append(int(message.value() or b""))
        return all(len(values) >= count for values in found.values())

    wait_until(has_all, "all records")
    has_all()
    consumer.close()
    for partition, values in found.items():
        assert values == list(range(count)), f"partition {partition} has other records"


def upgrade(node: Node, binary: str, load: Load) -> float:
    """Returns the longest time without an acknowledgement meanwhile."""
    load.longest_gap_s = 0.0
    node.stop()
    node.binary = binary
    if node.role == "pyramid":
        node.settings["cores"] = "8"
    node.start()
    time.sleep(1)
    return load.longest_gap_s


def create_wide_log(pyramid: Node) -> Response:
    columns = ", ".join(f"question_{number}_{'x' * 120} INT" for number in range(600))
    return pyramid.send("POST", "/v1/logs", {"name": "survey", "schema": columns})


def check_new_disks(pyramids: list[Node]) -> None:
    pyramids[0].request("/v1/logs", {"name": "later", "partitions": PARTITIONS})
    for pyramid in pyramids:
        disk = Path(f"{pyramid.data}-disk")
        wait_until(lambda: list(disk.glob("journals/*/logs/*/*")), f"a replica in {disk}")


def configure(pyramid: Node, source: Node, bucket: Folder) -> None:
    """The cluster gets rules, and the load has no login."""
    pyramid.settings |= bucket.settings(pyramid.name)
    pyramid.flags, pyramid.obelisks[0].flags = ["--insecure"], ["--insecure"]
    describe_source(pyramid, source)


def main(earlier: str, binary: str) -> None:
    with (
        tempfile.TemporaryDirectory() as folder,
        single_node(earlier, tempfile.mkdtemp(dir=folder)) as source,
        three_pyramids(
            earlier, folder, partial(configure, source=source, bucket=Folder(Path(folder)))
        ) as pyramids,
    ):
        pyramids[0].request("/v1/logs", {"name": LOG, "partitions": PARTITIONS})
        prepare(pyramids[0])
        prepare_queue(pyramids[0])
        prepare_mirror(pyramids[0], source)
        prepare_rules(pyramids[0])
        servers = ",".join(pyramid.kafka for pyramid in pyramids)
        load = Load(servers)
        load.start()
        wait_until(lambda: len(load.acknowledged_at) == PARTITIONS, "the first records")
        gaps_s = [upgrade(pyramids[0].obelisks[0], binary, load)]
        for pyramid in pyramids:
            check_readers(pyramids, ["plain"])
            check_queue(pyramids)
            check_mirror(pyramid, source)
            check_rules(pyramids)
            pyramid.run("backup", "now")
            if pyramid is not pyramids[0]:
                refusal = create_wide_log(pyramids[0])
                assert b"feature level 8" in refusal.body, refusal
            gaps_s.append(upgrade(pyramid, binary, load))
        assert (created := create_wide_log(pyramids[0])).status < 300, created
        check_upgraded_cluster(pyramids)
        check_upgraded_queue(pyramids)
        check_upgraded_mirror(pyramids[0], source)
        check_upgraded_rules(pyramids)
        for pyramid in pyramids:
            pyramid.flags.append(f"--disks={pyramid.data}-disk")
            gaps_s.append(upgrade(pyramid, binary, load))
        check_new_disks(pyramids)
        load.stopped.set()
        load.join(2 * TIMEOUT_S)
        assert not load.errors, load.errors[:5]
        check_records(servers, LOG, load.sent)
        pyramids[0].run("backup", "now")
        pyramids[0].run("log", "restore", LOG, "--as=restored")
        check_records(servers, "restored", load.sent)
    gaps = ", ".join(f"{gap_s:.2f}" for gap_s in gaps_s)
    print(f"{load.sent * PARTITIONS} records are there once; longest gaps in seconds: {gaps}")
    assert max(gaps_s) < GAP_MAX_S


if __name__ == "__main__":
    main(*sys.argv[1:])
