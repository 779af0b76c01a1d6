"""An Obelisk and three Pyramids in processes of their own, on free ports of this host."""

import json
import os
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TypeVar

from ports import free_addresses

TIMEOUT_S = 90
T = TypeVar("T")


def wait_until(
    condition: Callable[[], T | None],
    what: str,
    interval_s: float = 0.02,
    timeout_s: float = TIMEOUT_S,
) -> T:
    """Returns the first true result of `condition`."""
    deadline = time.monotonic() + timeout_s
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"{what}: not within {timeout_s} s")
        time.sleep(interval_s)
    return result


class Node:
    """A process with its data below `folder`. It keeps its addresses over restarts."""

    def __init__(
        self,
        binary: str,
        folder: str | Path,
        name: str,
        role: str,
        addresses: list[str],
        obelisk: "Node | None" = None,
    ) -> None:
        self.kafka, self.http, self.link = addresses
        self.name, self.data = name, Path(folder) / name
        self.obelisk = obelisk
        self.output = Path(folder) / f"{name}.out"
        self.log = Path(folder) / f"{name}.log"
        listen = {"--listen-addr": self.kafka, "--link-addr": self.link}
        flags = {
            "--role": role,
            "--node-id": name,
            "--data-dir": self.data,
            "--cookie-file": Path(folder) / "cookie",
            "--http-addr": self.http,
            "--end-with": os.getpid(),
            **({"--listen-addr": self.link} if role == "obelisk" else listen),
            **({"--pharaoh-endpoints": obelisk.link} if obelisk else {}),
        }
        self.command = [binary, *(f"{flag}={value}" for flag, value in flags.items())]
        # With None, the process inherits the environment.
        self.environment: dict[str, str] | None = None
        self.process: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int:
        """Fails unless the process runs."""
        if self.process is None or self.process.poll() is not None:
            raise RuntimeError(f"{self.name} does not run")
        return self.process.pid

    def spawn(self) -> None:
        bug = {"PYRALOG_BUG": os.environ.get("PYRALOG_BUG", "")}
        environment = None if self.environment is None else self.environment | bug
        with self.output.open("w") as output, self.log.open("a") as log:
            self.process = subprocess.Popen(
                self.command, stdout=output, stderr=log, env=environment
            )

    def start(self):
        self.spawn()
        wait_until(self.is_ready, "the start of a node")
        return self

    def is_ready(self):
        if self.process.poll() is not None:
            raise RuntimeError(f"a node has ended:\n{self.log.read_text()[-2000:]}")
        return "ready" in self.output.read_text().splitlines()

    def stop(self) -> None:
        """A clean stop."""
        self.process.terminate()
        if self.process.wait(TIMEOUT_S) != 0:
            raise RuntimeError(f"a node has not stopped cleanly:\n{self.log.read_text()[-2000:]}")

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def request(self, path, body=None):
        data = None if body is None else json.dumps(body).encode()
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(f"http://{self.http}{path}", data, TIMEOUT_S) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            error.add_note(f"{self.name} {path}: {error.read().decode(errors='replace')}")
            raise

    def metric(self, name: str) -> float:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{self.http}/metrics", None, TIMEOUT_S) as response:
            lines = response.read().decode().splitlines()
        return next(float(line.split()[1]) for line in lines if line.startswith(f"{name} "))

    def number(self):
        """Its Kafka broker id."""
        nodes = self.request("/v1/cluster")["nodes"]
        return next(node["number"] for node in nodes if node["kafka"] == self.kafka)

    def processor_s(self):
        fields = Path(f"/proc/{self.pid}/stat").read_text().rsplit(") ", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def peak_memory_mb(self):
        status = Path(f"/proc/{self.pid}/status").read_text()
        return int(status.split("VmHWM:")[1].split()[0]) * 1024 / 1e6


@contextmanager
def single_node(binary, folder):
    """A node with both roles."""
    node = Node(binary, folder, "node", "obelisk,pyramid", free_addresses(3))
    try:
        yield node.start()
    finally:
        node.kill()


@contextmanager
def three_pyramids(
    binary: str, folder: str | Path, prepare: Callable[[Node], None] = lambda _pyramid: None
) -> Iterator[list[Node]]:
    """The Pyramids, once each of them sees the other ones. `prepare` runs before their start."""
    addresses = free_addresses(12)
    obelisk = Node(binary, folder, "obelisk", "obelisk", addresses[:3])
    pyramids = [
        Node(binary, folder, f"pyramid-{at}", "pyramid", addresses[3 * at : 3 * at + 3], obelisk)
        for at in (1, 2, 3)
    ]
    for pyramid in pyramids:
        prepare(pyramid)

    def sees_all(pyramid):
        nodes = pyramid.request("/v1/nodes")["nodes"]
        return sum(node["role"] == "pyramid" and node["up"] is True for node in nodes) == 3

    try:
        for node in [obelisk, *pyramids]:
            node.start()
        wait_until(lambda: all(map(sees_all, pyramids)), "the links between the Pyramids")
        yield pyramids
    finally:
        for node in [*pyramids, obelisk]:
            node.kill()
