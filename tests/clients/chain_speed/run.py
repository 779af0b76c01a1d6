"""The arguments and figures of one part, and the logs that it writes."""

import json
import os
import statistics
import subprocess
import time
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from scenario.checks import TIMEOUT_S, wait_until

SINGLE = ["--batch-bytes=1024", "--in-flight=1", "--seconds=2"]
SMALL_BATCHES = ["--batch-bytes=16384", "--connections=4", "--in-flight=5", "--seconds=2"]
BATCHES = ["--batch-bytes=1000000", "--in-flight=4", "--seconds=2"]


@dataclass(frozen=True)
class Log:
    name: str
    # The Kafka address of the leader of the first partition.
    leader: str


@contextmanager
def temporary_log(address: str, copies: int, partitions: int = 1) -> Iterator[Log]:
    admin = AdminClient({"bootstrap.servers": address, "log_level": 0})
    name = f"speed-{uuid.uuid4().hex}"
    admin.create_topics([NewTopic(name, partitions, copies)])[name].result()

    def leader() -> str | None:
        metadata = admin.list_topics(timeout=TIMEOUT_S)
        states = metadata.topics[name].partitions if name in metadata.topics else {}
        if not states or any(len(one.isrs) < copies or one.leader < 0 for one in states.values()):
            return None
        broker = metadata.brokers[states[0].leader]
        return f"{broker.host}:{broker.port}"

    try:
        # Kafka names a leader before that one serves the partition.
        time.sleep(1)
        yield Log(name, wait_until(leader, f"the copies of {name}", interval_s=0.2))
    finally:
        admin.delete_topics([name])[name].result()


@dataclass
class Run:
    binary: str
    folder: Path
    rounds: range
    seconds: int
    other: str
    figures: dict[str, list[float]] = field(default_factory=dict)

    def bench(self, what: str, log: Log, flags: list[str]) -> Any:
        os.sync()
        command = [self.binary, "bench", what, "-ojson", f"--bootstrap={log.leader}"]
        return json.loads(
            subprocess.check_output([*command, f"--log={log.name}", *flags], timeout=TIMEOUT_S)
        )

    def preloading(self, name: str) -> dict[str, str]:
        """The variable that loads one of the C libraries of this folder."""
        library, source = self.folder / f"{name}.so", Path(__file__).with_name(f"{name}.c")
        subprocess.run(
            ["cc", "-shared", "-fPIC", "-Wall", "-Werror", "-o", library, source], check=True
        )
        return {"LD_PRELOAD": str(library)}

    def note(self, name: str, figure: float) -> float:
        self.figures.setdefault(name, []).append(figure)
        return figure

    def print(self) -> None:
        for name, figures in self.figures.items():
            rounds = " ".join(f"{figure:.4g}" for figure in sorted(figures))
            print(f"{name:<52} {statistics.median(figures):>9.4g}   ({rounds})", flush=True)
