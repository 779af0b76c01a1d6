"""Measures a mirror of a second Pyralog. Usage: python -m mirroring.speed BINARY."""

import json
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from scenario.checks import wait_until
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.site import Site

from .mirror import Mirror

PARTITIONS = 12
VALUE = bytes(1_000)
RATE = 10_000
LAG_S = 20


def produce(cluster: Cluster, log: str, records: int) -> float:
    """Returns the records per second, with batches of up to 1 MB."""
    Log(cluster, log).create({}, partitions=PARTITIONS)
    with tempfile.NamedTemporaryFile() as file:
        file.writelines(b"x" * len(VALUE) + b"\n" for _ in range(100_000))
        file.flush()
        command = [
            "kcat",
            "-P",
            "-b",
            cluster.bootstrap(),
            "-t",
            log,
            "-Xlinger.ms=20",
            "-l",
            file.name,
        ]
        began = time.monotonic()
        for _ in range(records // 100_000):
            subprocess.run(command, check=True, timeout=600)
        return records / (time.monotonic() - began)


def catch_up(site: Site, old: Cluster, records: int) -> dict[str, float]:
    log = f"backlog-{records}"
    produce(old, log, records)
    new = Mirror(site, old.bootstrap()).start()
    began = time.monotonic()
    new.mirror("create", f"--logs={log}")

    def copied() -> int:
        return sum(it["end_offset"] or 0 for it in new.partition_states().values())

    wait_until(lambda: copied() == records, "the copy", interval_s=0.1, timeout_s=600)
    rate, memory = records / (time.monotonic() - began), new.running()[0].peak_memory_mb()
    direct = produce(new, "direct", records)
    new.destroy()
    Log(old, log).delete()
    return {
        "records": records,
        "copied/s": rate,
        "direct/s": direct,
        "ratio": rate / direct,
        "MB": memory,
    }


def lag(site: Site, old: Cluster) -> dict[str, float]:
    """From the call of the producer at the source to a consumer of the mirror."""
    Log(old, "steady").create({}, partitions=PARTITIONS)
    new = Mirror(site, old.bootstrap(), 3).start()
    new.mirror("create", "--logs=steady")
    new.mirror("status", "--wait")
    consumer = Consumer({"bootstrap.servers": new.bootstrap(), "group.id": "lag"})
    consumer.assign([TopicPartition("steady", number, 0) for number in range(PARTITIONS)])

    def send() -> None:
        producer, began = Producer({"bootstrap.servers": old.bootstrap()}), time.monotonic()
        for number in range(RATE * LAG_S):
            if number % 100 == 0:
                producer.poll(0)
                time.sleep(max(0, began + number / RATE - time.monotonic()))
            producer.produce("steady", VALUE, str(number))
        producer.flush(60)

    threading.Thread(target=send).start()
    delays: list[float] = []
    deadline = time.monotonic() + 5 * LAG_S
    while len(delays) < RATE * LAG_S and time.monotonic() < deadline:
        messages = consumer.consume(1_000, 0.01)
        delays += [time.time() * 1e3 - message.timestamp()[1] for message in messages]
    consumer.close()
    new.destroy()
    assert len(delays) == RATE * LAG_S, len(delays)
    delays.sort()
    return {
        "records": len(delays),
        "p50 ms": delays[len(delays) // 2],
        "p99 ms": delays[len(delays) * 99 // 100],
    }


def promotion(site: Site, old: Cluster) -> dict[str, float]:
    for number in range(10):
        Log(old, f"wide-{number}").create({}, partitions=100)
        lines = "".join(f"{key}:value\n" for key in range(2_000))
        command = ["kcat", "-P", "-b", old.bootstrap(), "-t", f"wide-{number}", "-K:"]
        subprocess.run(command, input=lines, text=True, check=True, timeout=60)
    new = Mirror(site, old.bootstrap(), 3).start()
    new.mirror("create", "--logs=wide-*")
    new.mirror("status", "--wait")
    partitions, began = len(new.partition_states()), time.monotonic()
    new.mirror("promote")
    seconds = time.monotonic() - began
    new.destroy()
    return {"partitions": partitions, "promotion s": seconds}


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        site = Site(sys.argv[1], Path(folder))
        old = Cluster(site).start()
        try:
            for records in [300_000, 3_000_000]:
                print(json.dumps(catch_up(site, old, records)), flush=True)
            print(json.dumps(lag(site, old)), flush=True)
            print(json.dumps(promotion(site, old)), flush=True)
        finally:
            old.destroy()


if __name__ == "__main__":
    main()
