"""An Obelisk and Pyramids with a bucket, and the commands and HTTP requests that reach them."""

import json
import os
import shutil
import signal
import subprocess
import tempfile
from http.client import HTTPException
from pathlib import Path
from typing import Any

from nodes import TIMEOUT_S, Node, wait_until
from ports import free_addresses
from scenario.checks import eventually, note
from scenario.site import Site

from .servers.store import PREFIX, Store
from .servers.web import send

EXIT_RETRY = 4
RETRY_REMEDIES = ("retry", "refresh", "go-elsewhere")
# The long election timeout avoids most unplanned failovers on a busy machine.
SETTINGS = {"raft_election_timeout_ms": "1000"}


def error_of(documents: list[Any]) -> dict[str, str]:
    """The error that ends a response, or an empty dictionary."""
    last = documents[-1] if documents else None
    return dict(last.get("error") or {}) if isinstance(last, dict) else {}


class Cluster:
    """`settings` are keys of `[pyramid]`. The Pyramids get only these and `variables`."""

    def __init__(self, site: Site, store: Store | None, pyramids: int = 1, **settings: str) -> None:
        self.binary, self.store = site.binary, store
        self.folder = Path(tempfile.mkdtemp(prefix="cluster-", dir=site.folder))
        self.settings = {**SETTINGS, **({"tier_interval": "200ms"} if store else {}), **settings}
        self.obelisk = Node(self.binary, self.folder, "obelisk", "obelisk", free_addresses(3))
        self.obelisk.environment = {}
        self.obelisk.start()
        self.pyramids: dict[str, Node] = {}
        self.variables: dict[str, str] = {}
        self.away: set[str] = set()
        self.add_pyramids(pyramids)
        self.run("cluster", "set", "auto_balance=off")
        self.id: str = self.get("/v1/status")["cluster"]
        self.prefix = f"{PREFIX}/{self.id}/"

    def add_pyramids(self, count: int) -> list[str]:
        names = [f"pyramid-{len(self.pyramids) + 1 + at}" for at in range(count)]
        for name in names:
            self.pyramids[name] = Node(
                self.binary, self.folder, name, "pyramid", free_addresses(3), self.obelisk
            )
        self.start(*names)
        return names

    def start(self, *names: str) -> None:
        """Returns when the running Pyramids see each other."""
        for name in names:
            settings = {**(self.store.settings(name) if self.store else {}), **self.settings}
            node = self.pyramids[name]
            node.environment = {f"PYRALOG_PYRAMID_{key.upper()}": settings[key] for key in settings}
            node.environment.update(self.variables)
            node.spawn()
        for name in names:
            wait_until(self.pyramids[name].is_ready, f"the start of {name}")
        self.away -= set(names)
        for node in self.running():
            eventually(
                lambda: {one["name"] for one in node.request("/v1/nodes")["nodes"] if one["up"]},
                lambda up: up >= self.pyramids.keys() - self.away,
                f"the links of {node.name}",
            )

    def restart(self, **settings: str) -> None:
        """Also empties the caches."""
        for node in self.running():
            node.stop()
        self.settings.update(settings)
        self.start(*self.pyramids)

    def kill(self, name: str) -> None:
        note(f"killing {name}")
        self.away.add(name)
        self.pyramids[name].kill()

    def pause(self, name: str) -> None:
        note(f"pausing {name}")
        self.away.add(name)
        os.kill(self.pyramids[name].pid, signal.SIGSTOP)

    def resume(self, name: str) -> None:
        os.kill(self.pyramids[name].pid, signal.SIGCONT)
        self.away.remove(name)

    def destroy(self) -> None:
        """Kills all nodes and deletes their data directories."""
        nodes = [*self.pyramids.values(), self.obelisk]
        for node in nodes:
            node.kill()
        for node in nodes:
            shutil.rmtree(node.data)

    def running(self) -> list[Node]:
        for name, node in self.pyramids.items():
            is_alive = node.process and node.process.poll() is None
            assert is_alive or name in self.away, f"{name} has ended"
        return [node for name, node in self.pyramids.items() if name not in self.away]

    def bootstrap(self) -> str:
        return ",".join(node.kafka for node in self.running())

    def metric(self, name: str) -> float:
        """The sum over the running Pyramids."""
        return sum(node.metric(f"pyralog_tier_{name}") for node in self.running())

    def objects(self, prefix: str) -> list[str]:
        assert self.store
        return sorted(name for name in self.store.names() if name.startswith(prefix))

    def command(self, *words: str) -> list[str]:
        servers = ",".join(f"http://{node.http}" for node in self.running())
        return [self.binary, *words, f"--server={servers}"]

    def run_once(self, *words: str) -> subprocess.CompletedProcess[str]:
        ended = subprocess.run(
            self.command(*words), input="", capture_output=True, text=True, timeout=2 * TIMEOUT_S
        )
        if ended.returncode:
            note(f"{' '.join(words)}: exit code {ended.returncode}: {ended.stderr.strip()}")
        return ended

    def run(self, *words: str) -> str:
        """Repeats a command while its exit code asks for that. Returns its output."""
        ended = eventually(
            lambda: self.run_once(*words), lambda one: one.returncode != EXIT_RETRY, "a command"
        )
        assert ended.returncode == 0, ended
        return ended.stdout

    def request_once(self, method: str, path: str, body: object = None) -> list[Any]:
        """Returns the JSON documents of the response."""
        data = None if body is None else json.dumps(body).encode()
        try:
            response = send(self.running()[0].http, method, path, data)
        except (ConnectionError, HTTPException) as cause:
            return [{"error": {"code": "no-response", "message": repr(cause), "remedy": "retry"}}]
        return [json.loads(line) for line in response.body.splitlines()]

    def request(
        self, method: str, path: str, body: object = None, accept: str | None = None
    ) -> list[Any]:
        """Repeats a request while its error asks for that. Only the error `accept` is returned."""

        def is_final(documents: list[Any]) -> bool:
            error = error_of(documents)
            if not error or error["code"] == accept:
                return True
            note(f"{method} {path}: {error}")
            assert error["remedy"] in RETRY_REMEDIES, error
            return False

        return eventually(lambda: self.request_once(method, path, body), is_final, path)

    def get(self, path: str) -> Any:
        return self.request("GET", path)[0]

    def sql(self, query: str) -> list[str]:
        """The rows as CSV."""
        return self.run("sql", "-o", "csv", query).splitlines()[1:]

    def backup_errors(self) -> list[dict[str, str]]:
        backup = self.get("/v1/backup")
        return [*backup["errors"], *(one["error"] for one in backup["partitions"] if one["error"])]

    def wait_for_error(self, code: str, *causes: str) -> None:
        """The message must name one of the `causes`, if there are any."""

        def is_expected(error: dict[str, str]) -> bool:
            message = error["message"].lower()
            return error["code"] == code and any(cause in message for cause in causes or [""])

        errors = eventually(self.backup_errors, lambda all_: any(map(is_expected, all_)), code)
        note(f"the backup reports {errors}")
