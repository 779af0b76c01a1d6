"""The members of a group in processes of their own, and the checks of their events."""

import json
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import Any, NamedTuple

from scenario.checks import TIMEOUT_S, equal, eventually, note
from scenario.javascript import link_packages
from scenario.site import Site

GROUP, LOG = "readers", "events"
# The keys of `[pyramid]` for quick rebalances. No session ends before the limit against hangs.
NODE_SETTINGS = {"group_heartbeat_interval": "300ms", "group_session_timeout": "300s"}
CONSUMER: dict[str, Any] = {"group.protocol": "consumer"}


class Event(NamedTuple):
    """`text` is a partition as `LOG/NUMBER`, or an error. All processes have the same clock."""

    at_s: float
    kind: str
    text: str
    offset: int | None = None


class Member:
    def __init__(self, command: list[str], path: Path) -> None:
        self.name, self.output = path.name, path.with_suffix(".events")
        self.released_by_kill: list[Event] = []
        with self.output.open("w") as output, path.with_suffix(".log").open("w") as log:
            self.process = subprocess.Popen(command, stdout=output, stderr=log)

    def events(self, *kinds: str, since_s: float = 0) -> list[Event]:
        lines = self.output.read_text().split("\n")[:-1]
        events = [Event(*json.loads(line)) for line in lines] + self.released_by_kill
        return [event for event in events if event.kind in kinds and event.at_s >= since_s]

    def partitions(self) -> list[str]:
        last = {event.text: event.kind for event in self.events("assigned", "released")}
        return sorted(partition for partition, kind in last.items() if kind == "assigned")

    def wait_for(self, *partitions: str) -> None:
        eventually(self.partitions, lambda seen: seen == list(partitions), self.name)

    def wait_for_error(self, text: str) -> None:
        eventually(lambda: self.events("error"), lambda seen: text in str(seen), text)

    def wait_for_records(self, count: int) -> None:
        now_s = time.monotonic()
        read = lambda: len(self.events("read", since_s=now_s))
        eventually(read, lambda seen: seen >= count, f"records at {self.name}")

    def stop(self) -> None:
        note(f"{self.name} stops")
        self.process.terminate()
        equal(self.process.wait(TIMEOUT_S), 0)

    def kill(self) -> None:
        note(f"{self.name} is killed")
        self.process.kill()
        self.process.wait(TIMEOUT_S)
        self.released_by_kill = [
            Event(time.monotonic(), "released", it) for it in self.partitions()
        ]


class Group:
    """While the file `hold` exists, no member by confluent-kafka finishes a revocation."""

    def __init__(self, site: Site, servers: str) -> None:
        self.folder, self.servers = site.folder / "members", servers
        self.hold = self.folder / "hold"
        self.members: list[Member] = []
        self.folder.mkdir()
        link_packages(self.folder)
        shutil.copy(Path(__file__).with_name("member.mjs"), self.folder)

    def add_confluent(self, own: dict[str, Any] = CONSUMER, subscription: str = LOG) -> Member:
        settings = {
            "bootstrap.servers": self.servers,
            "group.id": GROUP,
            "auto.offset.reset": "earliest",
            "auto.commit.interval.ms": 200,
            "fetch.wait.max.ms": 100,
            "reconnect.backoff.max.ms": 500,
            **own,
        }
        arguments = [json.dumps(settings), subscription, str(self.hold)]
        return self.add([sys.executable, "-m", f"{__package__}.member", *arguments])

    def add_platformatic(self, reopens: bool = False) -> Member:
        """With `reopens`, it opens a new stream after a failed fetch."""
        arguments = [self.servers, GROUP, LOG, "reopens" if reopens else ""]
        return self.add(["node", str(self.folder / "member.mjs"), *arguments])

    def add(self, command: list[str]) -> Member:
        self.members.append(Member(command, self.folder / f"member-{len(self.members)}"))
        note(f"{self.members[-1].name} starts")
        return self.members[-1]

    def wait_for_shares(self, *counts: int) -> None:
        """Waits until the running members have these numbers of partitions, in any order."""
        eventually(
            lambda: {it.name: it.partitions() for it in self.members if it.process.poll() is None},
            lambda seen: sorted(map(len, seen.values())) == sorted(counts),
            f"shares of {counts}",
        )

    def reads(self) -> list[tuple[str, int | None]]:
        return [(it.text, it.offset) for member in self.members for it in member.events("read")]

    def check(self, written: set[tuple[str, int | None]]) -> None:
        """All records are read, and no partition ever had two owners."""
        eventually(lambda: written - set(self.reads()), lambda left: not left, "the last records")
        changes = [
            (it, one.name) for one in self.members for it in one.events("assigned", "released")
        ]
        owners: dict[str, str] = {}
        for event, name in sorted(changes):
            if event.kind == "assigned":
                assert owners.setdefault(event.text, name) == name, (name, event, owners)
            elif owners.get(event.text) == name:
                del owners[event.text]
