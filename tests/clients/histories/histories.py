"""Histories of consumer groups, from seeds, with real members that die.

    python -m histories.histories PYRALOG [--seeds FROM TO] [--side-by-side N] [--keep]

Each seed has a node of its own. Three members read what a producer writes; one joins,
one leaves, one is killed, in an order and at moments that the seed chooses, and then
the node is killed and started again on its data. `judge.py` says what was wrong.
"""

import argparse
import json
import os
import pathlib
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from scenario.checks import TIMEOUT_S, wait_until
from scenario.node import Node, single_node

from . import judge

ASSIGNORS = ["range", "roundrobin", "cooperative-sticky"]
# The least that a node takes, and what most members have.
SESSION_MS = 6000
HEARTBEAT_MS = 500
TOPIC, GROUP = "history", "readers"
# A node that is killed is no news to be told of.
QUIET: dict[str, Any] = {"log_level": 0}


class Member:
    """A process of `member.py` and the lines it said."""

    def __init__(self, name: str, plan: dict[str, Any]) -> None:
        self.name, self.lines = name, list[dict[str, Any]]()
        script = pathlib.Path(__file__).with_name("member.py")
        self.process = subprocess.Popen(
            [sys.executable, str(script), json.dumps({**plan, "name": name})],
            stdout=subprocess.PIPE,
            text=True,
        )
        self.reader = threading.Thread(target=self._read, daemon=True)
        self.reader.start()

    def _read(self) -> None:
        for line in self.process.stdout or []:
            self.lines.append({**json.loads(line), "member": self.name})

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
        self.reader.join()
        self.lines.append({"t": time.monotonic(), "member": self.name, "event": "killed"})

    def leave(self) -> None:
        self.process.send_signal(signal.SIGTERM)

    def wait(self) -> None:
        status = self.process.wait(TIMEOUT_S)
        self.reader.join()
        assert status == 0, f"member {self.name} ended with {status}"

    def owns(self) -> set[int]:
        owned: set[int] = set()
        for line in list(self.lines):
            if line["event"] == "assigned":
                owned |= set(line["partitions"])
            elif line["event"] == "revoked":
                owned -= set(line["partitions"])
        return owned


class Producing:
    """Writes to random partitions until it is told to stop, and counts what is durable."""

    def __init__(self, address: str, partitions: int, rng: random.Random) -> None:
        self.counts = {partition: 0 for partition in range(partitions)}
        self.failed, self.stopping, self.rng = list[str](), threading.Event(), rng
        self.producer = Producer(
            {
                **QUIET,
                "bootstrap.servers": address,
                "enable.idempotence": True,
                "linger.ms": 5,
                "reconnect.backoff.max.ms": 500,
            }
        )
        self.thread = threading.Thread(target=self._run)
        self.thread.start()

    def _delivered(self, error: KafkaError | None, message: Message) -> None:
        if error:
            self.failed.append(str(error))
        else:
            partition, end = message.partition() or 0, (message.offset() or 0) + 1
            self.counts[partition] = max(self.counts[partition], end)

    def _run(self) -> None:
        while not self.stopping.wait(0.01):
            for _ in range(20):
                partition = self.rng.randrange(len(self.counts))
                self.producer.produce(
                    TOPIC, b"x" * 100, partition=partition, on_delivery=self._delivered
                )
            self.producer.poll(0)

    def finish(self) -> None:
        self.stopping.set()
        self.thread.join()
        assert self.producer.flush(TIMEOUT_S) == 0, "the producer could not deliver everything"
        assert not self.failed, self.failed[0]


class Sampling:
    """Asks again and again how far the group has come."""

    def __init__(self, address: str, partitions: int) -> None:
        self.samples: list[tuple[float, float, dict[int, int]]] = []
        self.stopping, self.partitions = threading.Event(), partitions
        # Its own consumer, without ever joining: it only asks.
        self.consumer = Consumer(
            {**QUIET, "bootstrap.servers": address, "group.id": GROUP, "enable.auto.commit": False}
        )
        self.thread = threading.Thread(target=self._run)
        self.thread.start()

    def ask(self) -> None:
        begun = time.monotonic()
        wanted = [TopicPartition(TOPIC, partition) for partition in range(self.partitions)]
        try:
            answer = self.consumer.committed(wanted, timeout=2)
        except KafkaException:
            return
        if any(partition.error for partition in answer):
            return
        offsets = {
            partition.partition: partition.offset for partition in answer if partition.offset >= 0
        }
        self.samples.append((begun, time.monotonic(), offsets))

    def _run(self) -> None:
        while not self.stopping.wait(0.1):
            self.ask()

    def finish(self) -> None:
        self.stopping.set()
        self.thread.join()
        self.consumer.close()


def history(node: Node, seed: int) -> tuple[str, list[str]]:
    """Returns a description of the history, and what was wrong."""
    rng = random.Random(seed)
    partitions = rng.choice([3, 6, 7])
    plan: dict[str, Any] = {
        "topic": TOPIC,
        "group": GROUP,
        "assignor": ASSIGNORS[seed % len(ASSIGNORS)],
        "static": rng.random() < 0.3,
        "auto_commit": rng.random() < 0.5,
        "session_ms": SESSION_MS,
        "heartbeat_ms": HEARTBEAT_MS,
    }
    plan["bootstrap"] = node.kafka
    admin = AdminClient({**QUIET, "bootstrap.servers": node.kafka})  # its answer goes with it
    admin.create_topics([NewTopic(TOPIC, num_partitions=partitions)])[TOPIC].result(TIMEOUT_S)
    # Chance of its own: threads must not change the order of what is to happen.
    producing = Producing(node.kafka, partitions, random.Random(seed))
    sampling = Sampling(node.kafka, partitions)
    members = [Member(f"member-{number}", plan) for number in range(3)]
    everything = set(range(partitions))

    def living() -> list[Member]:
        return [member for member in members if member.process.poll() is None]

    def owned() -> set[int]:
        return set[int]().union(*(member.owns() for member in living()))

    wait_until(lambda: owned() == everything, "an owner for every partition")
    restarted = []
    steps = ["join", "leave", "kill"]
    rng.shuffle(steps)
    for step in [*steps, "node"]:
        time.sleep(rng.uniform(0, 1.5))  # the moment is the seed's choice
        if step == "join":
            members.append(Member(f"member-{len(members)}", plan))
        elif step == "leave":
            rng.choice(living()).leave()
        elif step == "kill":
            rng.choice(living()).kill()
        else:
            node.kill()
            node.start()
            restarted.append({"t": time.monotonic(), "member": "node", "event": "restarted"})
    time.sleep(rng.uniform(0, 1))
    producing.finish()
    done = lambda: (
        sampling.samples
        and all(
            sampling.samples[-1][2].get(partition, 0) >= count
            for partition, count in producing.counts.items()
        )
    )
    wait_until(done, "a commit of everything")
    end = time.monotonic()
    for member in living():
        member.leave()
    for member in members:
        if member.process.returncode is None:
            member.wait()
    sampling.finish()
    lines = [line for member in members for line in member.lines] + restarted
    # The rest of a session, a heartbeat to hear of it, and a busy machine.
    dead = (SESSION_MS + 2 * HEARTBEAT_MS) / 1000 + 2.0
    # A static member that leaves says nothing: it may come back within its session.
    session = SESSION_MS / 1000
    bounds = {"alive": dead if plan["static"] else session, "dead": dead, "session": session}
    (node.folder / "lines.json").write_text(
        "\n".join(json.dumps(line) for line in sorted(lines, key=lambda line: line["t"]))
    )
    complaints = (
        [f"{line['member']} met {line['what']}" for line in lines if line["event"] == "error"]
        + judge.everything_was_read(producing.counts, lines)
        + judge.nobody_waited(range(partitions), lines, bounds, end)
        + judge.nothing_went_back(sampling.samples, lines)
        + judge.one_owner(lines)
    )
    node.stop()
    what = f"{plan['assignor']}, {'static' if plan['static'] else 'dynamic'}, {'auto' if plan['auto_commit'] else 'sync'} commit"
    what += f", {partitions} partitions, {' '.join(steps)} node, {sum(producing.counts.values())} records"
    return what, complaints


def run(arguments: argparse.Namespace, seed: int) -> list[str]:
    folder = pathlib.Path(tempfile.mkdtemp(prefix=f"history-{seed}-"))
    begun = time.monotonic()
    try:
        with single_node(arguments.pyralog, folder) as node:
            what, complaints = history(node, seed)
    except Exception as error:  # one that breaks must not hide the others
        what, complaints = "not judged", [f"{type(error).__name__}: {error}"]
    seconds = time.monotonic() - begun
    verdict = "ok" if not complaints else "WRONG"
    print(f"{verdict} history {seed}: {what} ({seconds:.1f} s)", flush=True)
    for complaint in complaints[:10]:
        print(f"   {complaint}", flush=True)
    if complaints:
        print(f"   what happened is in {folder}; once more: --seeds {seed} {seed + 1}", flush=True)
    elif not arguments.keep:
        shutil.rmtree(folder)
    return complaints


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("pyralog")
    parser.add_argument("--seeds", nargs=2, type=int, default=[0, 20])
    parser.add_argument("--side-by-side", type=int, default=max(2, (os.cpu_count() or 2) * 2))
    parser.add_argument(
        "--keep", action="store_true", help="keep the folders of good histories too"
    )
    arguments = parser.parse_args()
    seeds = range(*arguments.seeds)
    with ThreadPoolExecutor(arguments.side_by_side) as pool:
        found = list(pool.map(lambda seed: run(arguments, seed), seeds))
    wrong = sum(map(bool, found))
    print(f"{len(found) - wrong} of {len(found)} histories are right")
    sys.exit(0 if found and not wrong else 1)


if __name__ == "__main__":
    main()
