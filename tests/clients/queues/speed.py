"""Measures share groups on three Pyramids. Usage: python -m queues.speed BINARY [PART ...]."""

import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer, ShareConsumer
from scenario.checks import equal
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.site import Site

from .group import Group, produce

MILLION = 1_000_000
ROUNDS = 5
JOB_S = 0.05
DUE = "pyralog.deliver.at"


def create_log(cluster: Cluster, name: str) -> Log:
    return Log(cluster, name).create({}, partitions=1, replication_factor=3)


def share_consumer(cluster: Cluster, group: str, log: str, records_max: int) -> Any:
    settings = {"bootstrap.servers": cluster.bootstrap(), "group.id": group, "log_level": 3}
    consumer: Any = ShareConsumer({**settings, "max.poll.records": records_max})
    consumer.subscribe([log])
    return consumer


def workers(cluster: Cluster) -> None:
    create_log(cluster, "slow")
    produce(cluster, "slow", range(30_000))

    def work(group: str, start: float) -> int:
        consumer, done = share_consumer(cluster, group, "slow", 1), 0
        while time.monotonic() < start + 10:
            for _ in consumer.poll(0.5):
                time.sleep(JOB_S)
                consumer.commit_sync(30.0)
                done += start <= time.monotonic() < start + 10
        consumer.close()
        return done

    def rate(count: int) -> float:
        group, start = Group(cluster, f"w{count}").create().name, time.monotonic() + 4
        with ThreadPoolExecutor(count) as pool:
            return sum(pool.map(work, [group] * count, [start] * count)) / 10

    one, many = rate(1), rate(32)
    print(f"jobs of 50 ms a second: one worker {one}, 32 workers {many}, ratio {many / one:.1f}")


def throughput(cluster: Cluster) -> None:
    create_log(cluster, "fast")
    produce(cluster, "fast", (f"{number:200}" for number in range(MILLION)))

    def rate(group: str, is_shared: bool, commits: bool) -> float:
        consumer: Any
        if is_shared:
            consumer = share_consumer(cluster, Group(cluster, group).create().name, "fast", 500)
        else:
            settings = {"auto.offset.reset": "earliest", "enable.auto.commit": False}
            address = {"bootstrap.servers": cluster.bootstrap(), "group.id": group}
            consumer = Consumer({**address, **settings, "fetch.queue.backoff.ms": 5})
            consumer.subscribe(["fast"])
        done, began = 0, 0.0
        while done < MILLION:
            if records := consumer.poll(1.0) if is_shared else consumer.consume(500, 1.0):
                done, began = done + len(records), began or time.monotonic()
                if commits:
                    consumer.commit_sync(30.0) if is_shared else consumer.commit(asynchronous=False)
        seconds = time.monotonic() - began
        consumer.close()
        return MILLION / seconds

    # Without a commit, the next fetch acknowledges, and returns when that is durable.
    rounds = [
        (rate(f"s{at}", True, False), rate(f"t{at}", True, True), rate(f"c{at}", False, True))
        for at in range(ROUNDS)
    ]
    for at, name in enumerate(["acknowledged by the next poll", "with commit_sync"]):
        ratios = sorted(round(it[at] / it[2], 2) for it in rounds)
        median = statistics.median(it[at] for it in rounds)
        print(f"{name}: {median:.0f} jobs/s; ÷ a consumer group: {ratios}")


def delayed(cluster: Cluster) -> None:
    def resident_mb() -> dict[str, int]:
        return {it.name: it.memory_bytes() // 10**6 for it in cluster.running()}

    log, group = create_log(cluster, "later"), Group(cluster, "d", "later").create("--scheduled")
    tomorrow = str(int(time.time() + 86_400) * 1000)
    produce(cluster, "later", range(MILLION - 1), headers={DUE: tomorrow})
    produce(cluster, "later", range(10))
    time.sleep(15)
    before = resident_mb()
    group.work(1)
    group.wait_for(delayed=MILLION - 1)
    time.sleep(15)
    counted = {it.name: it.metric("pyralog_share_memory_bytes") / 1e6 for it in cluster.running()}
    growth = {name: now - before[name] for name, now in resident_mb().items()}
    print(f"a million delayed records, MB: counted {counted}, growth {growth}")
    for _ in range(ROUNDS):
        name, began = log.leader(), time.monotonic()
        cluster.kill(name)
        with cluster.expecting_outages():
            group.work(1)
        print(f"from the kill of {name} to an acceptance: {time.monotonic() - began:.2f} s")
        cluster.start_pyramids(name)
        for one in log, Log(cluster, "__share_group_state"):
            one.wait_in_sync()


def lateness(cluster: Cluster) -> None:
    create_log(cluster, "timed")
    group, start_ms = Group(cluster, "t").create("--scheduled"), int(time.time() + 8) * 1000
    producer = Producer({"bootstrap.servers": cluster.bootstrap()})
    for due_ms in range(start_ms, start_ms + 30_000):
        producer.produce("timed", str(due_ms), headers={DUE: str(due_ms)})
    equal(producer.flush(30), 0)
    consumer = share_consumer(cluster, group.name, "timed", 500)
    late: list[float] = []
    while len(late) < 30_000:
        late += [time.time() * 1000 - int(it.value()) for it in consumer.poll(1.0)]
    consumer.close()
    late.sort()
    print(f"lateness in ms: least {late[0]:.1f}, p50 {late[15_000]:.1f}, p99 {late[29_700]:.1f}")


def main() -> None:
    for part in workers, throughput, delayed, lateness:
        if part.__name__ in sys.argv[2:] or not sys.argv[2:]:
            with tempfile.TemporaryDirectory() as folder:
                cluster = Cluster(Site(sys.argv[1], Path(folder)), 3, column_files="false").start()
                try:
                    part(cluster)
                finally:
                    cluster.destroy()


if __name__ == "__main__":
    main()
