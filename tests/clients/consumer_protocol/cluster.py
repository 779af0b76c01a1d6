"""Settings and commands for nodes, and a producer that keeps all partitions busy."""

import os
import subprocess
from pathlib import Path
from threading import Event, Thread

from confluent_kafka import KafkaError, Message, Producer
from nodes import TIMEOUT_S, Node
from scenario.checks import equal, eventually
from scenario.site import Site

from .group import LOG

EXIT_RETRY = 4
WRITE_INTERVAL_S = 0.05


def prepare_nodes(site: Site, session_s: int = 45) -> Path:
    """Configures the nodes that this process starts. Returns their folder."""
    os.environ["PYRALOG_PYRAMID_GROUP_HEARTBEAT_INTERVAL"] = "300ms"
    os.environ["PYRALOG_PYRAMID_GROUP_SESSION_TIMEOUT"] = f"{session_s}s"
    (site.folder / "nodes").mkdir()
    return site.folder / "nodes"


def run(node: Node, *words: str) -> str:
    """Repeats a command while its exit code asks for that. Returns its output."""
    command = [node.command[0], *words, f"--server=http://{node.http}"]
    ended = eventually(
        lambda: subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S),
        lambda one: one.returncode != EXIT_RETRY,
        words[0],
    )
    assert ended.returncode == 0, ended
    return ended.stdout


class Writer:
    """Creates the log, and writes to each partition until `finish`."""

    def __init__(self, nodes: list[Node], partitions: int) -> None:
        run(nodes[0], "log", "create", LOG, f"--partitions={partitions}")
        servers = ",".join(node.kafka for node in nodes)
        settings = {"bootstrap.servers": servers, "log_level": 0, "reconnect.backoff.max.ms": 500}
        self.producer, self.is_finished = Producer(settings), Event()
        self.written: set[tuple[str, int | None]] = set()
        self.thread = Thread(target=self.write, args=[partitions], daemon=True)
        self.thread.start()

    def write(self, partitions: int) -> None:
        while not self.is_finished.wait(WRITE_INTERVAL_S):
            for partition in range(partitions):
                self.producer.produce(LOG, b"x", partition=partition, on_delivery=self.delivered)
            self.producer.poll(0)

    def delivered(self, error: KafkaError | None, message: Message) -> None:
        if error is None:
            self.written.add((f"{LOG}/{message.partition()}", message.offset()))

    def finish(self) -> set[tuple[str, int | None]]:
        """Returns the partitions and offsets of the acknowledged records."""
        self.is_finished.set()
        self.thread.join(TIMEOUT_S)
        equal(self.producer.flush(TIMEOUT_S), 0)
        assert self.written
        return self.written
