"""What the scenarios need of an object store."""

import socket
import subprocess
from pathlib import Path
from typing import Protocol

from .checks import wait_until
from .ports import HOST

BUCKET = "bucket"
PREFIX = "some/prefix"


class Store(Protocol):
    def settings(self, node: str) -> dict[str, str]:
        """The keys of `[pyramid]` with which this node reaches the store."""

    def names(self) -> list[str]:
        """The names of all objects. They begin with `PREFIX`."""


def write_key(file: Path, text: str) -> str:
    file.touch(0o600)
    file.write_text(text)
    return str(file)


def start_server(command: list[str], port: int, folder: Path, environment: dict[str, str]) -> None:
    """The server ends with the namespaces of the scenario."""
    log = folder / f"server-{port}.log"
    with log.open("w") as output:
        environment = {"HOME": str(folder), **environment}
        server = subprocess.Popen(
            command, cwd=folder, env=environment, stdout=output, stderr=output
        )

    def listens() -> bool:
        assert server.poll() is None, f"the server has ended:\n{log.read_text()}"
        with socket.socket() as client:
            return client.connect_ex((HOST, port)) == 0

    wait_until(listens, "the start of the object store", 0.1)
