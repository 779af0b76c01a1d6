"""The process of one node, and the commands and HTTP requests that reach it."""

import json
import os
import ssl
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Self

from .checks import TIMEOUT_S, note, wait_until
from .ports import free_addresses
from .web import Response, send

Finished = subprocess.CompletedProcess[str]


def run_command(command: list[str], stdin: str = "") -> Finished:
    ended = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_S)
    if ended.returncode:
        note(f"{' '.join(command[1:])}: exit code {ended.returncode}: {ended.stderr.strip()}")
    return ended


def output_of(ended: Finished) -> str:
    assert ended.returncode == 0, ended
    return ended.stdout


class Node:
    """Its files are below `folder`. It keeps its addresses of Kafka, HTTP and links over restarts.

    Changes of `binary`, `flags`, the settings and `variables` apply at the next start.
    """

    def __init__(
        self, binary: str, folder: str | Path, name: str, role: str, addresses: Sequence[str] = ()
    ) -> None:
        self.binary, self.folder, self.name, self.role = binary, Path(folder), name, role
        self.kafka, self.http, self.link = addresses or free_addresses(3)
        self.host = self.http.rpartition(":")[0]
        self.data, self.cookie = self.folder / name, self.folder / "cookie"
        self.output, self.log = self.folder / f"{name}.out", self.folder / f"{name}.log"
        self.obelisks: list[Node] = []
        # The words before the program, and after its usual flags.
        self.launcher: list[str] = []
        self.flags: list[str] = []
        # These are keys of its section of the configuration. Its own ones override the cluster's.
        self.settings: dict[str, str] = {}
        self.cluster_settings: dict[str, str] = {}
        self.variables: dict[str, str] = {}
        # A secure node needs these for requests.
        self.tls: ssl.SSLContext | None = None
        self.headers: dict[str, str] = {}
        self.process: subprocess.Popen[bytes] | None = None

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    @property
    def pid(self) -> int:
        assert self.process and self.is_running, f"{self.name} does not run"
        return self.process.pid

    def spawn(self) -> None:
        is_obelisk = self.role == "obelisk"
        listen = {"--listen-addr": self.kafka, "--link-addr": self.link}
        endpoints = ",".join(obelisk.link for obelisk in self.obelisks)
        flags = {
            "--role": self.role,
            "--node-id": self.name,
            "--data-dir": self.data,
            "--cookie-file": self.cookie,
            "--http-addr": self.http,
            "--end-with": os.getpid(),
            **({"--listen-addr": self.link} if is_obelisk else listen),
            **({"--pharaoh-endpoints": endpoints} if endpoints else {}),
        }
        words = [f"{flag}={value}" for flag, value in flags.items()]
        section = "OBELISK" if is_obelisk else "PYRAMID"
        settings = self.cluster_settings | self.settings
        keys = {f"PYRALOG_{section}_{key.upper()}": value for key, value in settings.items()}
        with self.output.open("w") as output, self.log.open("a") as log:
            self.process = subprocess.Popen(
                [*self.launcher, self.binary, *words, *self.flags],
                stdout=output,
                stderr=log,
                env={**os.environ, **keys, **self.variables},
            )

    def is_ready(self) -> bool:
        assert self.is_running, f"{self.name} has ended:\n{self.log.read_text()[-2000:]}"
        return "ready" in self.output.read_text().splitlines()

    def wait_ready(self) -> None:
        wait_until(self.is_ready, f"the start of {self.name}")

    def start(self) -> Self:
        self.spawn()
        self.wait_ready()
        return self

    def stop(self) -> None:
        """A clean stop."""
        assert self.process
        self.process.terminate()
        code = self.process.wait(TIMEOUT_S)
        assert code == 0, f"{self.name} has stopped with {code}:\n{self.log.read_text()[-2000:]}"

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def try_run(self, *words: str) -> Finished:
        return run_command([self.binary, *words, f"--server=http://{self.http}"])

    def run(self, *words: str) -> str:
        """Returns the output of a command that must succeed."""
        return output_of(self.try_run(*words))

    def send(self, method: str, path: str, body: object = None) -> Response:
        data = None if body is None else json.dumps(body).encode()
        return send(self.http, method, path, data, self.headers, self.tls)

    def request(self, path: str, body: object = None) -> Any:
        """Returns the document of a GET, or of a POST with `body`. It must succeed."""
        response = self.send("GET" if body is None else "POST", path, body)
        assert response.status < 300, f"{self.name} {path}: {response}"
        return json.loads(response.body)

    def metric(self, name: str) -> float:
        lines = self.send("GET", "/metrics").body.decode().splitlines()
        return next(float(line.split()[1]) for line in lines if line.startswith(f"{name} "))

    def number(self) -> int:
        """Its Kafka broker id."""
        nodes = self.request("/v1/cluster")["nodes"]
        return int(next(node["number"] for node in nodes if node["kafka"] == self.kafka))

    def processor_s(self) -> float:
        fields = Path(f"/proc/{self.pid}/stat").read_text().rsplit(") ", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def memory_bytes(self, field: str = "RssAnon") -> int:
        """A field of `/proc/PID/status`. The default is resident memory without the pages of files."""
        status = Path(f"/proc/{self.pid}/status").read_text()
        return int(status.split(f"{field}:")[1].split()[0]) * 1024

    def peak_memory_mb(self) -> float:
        return self.memory_bytes("VmHWM") / 1e6


@contextmanager
def single_node(binary: str, folder: str | Path, **settings: str) -> Iterator[Node]:
    """A node with both roles."""
    node = Node(binary, folder, "node", "obelisk,pyramid")
    node.settings = settings
    try:
        yield node.start()
    finally:
        node.kill()
