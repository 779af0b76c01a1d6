"""An Obelisk and Pyramids, and the commands and HTTP requests that reach them."""

import json
import os
import shutil
import signal
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.client import HTTPException
from pathlib import Path
from typing import Any, Self, TypeVar

from .checks import eventually, note
from .node import Finished, Node, output_of, run_command
from .site import Site
from .store import PREFIX, Store

T = TypeVar("T")

EXIT_RETRY = 4
RETRY_REMEDIES = ("retry", "refresh", "go-elsewhere")
# The long election timeout avoids most unplanned failovers on a busy machine.
SETTINGS = {"raft_election_timeout_ms": "1000"}
# For several Pyramids that no scenario kills. A restart takes twice this time.
STEADY = {"raft_election_timeout_ms": "3000"}


def error_of(documents: list[Any]) -> dict[str, str]:
    """The error that ends a response, or an empty dictionary."""
    last = documents[-1] if documents else None
    return dict(last.get("error") or {}) if isinstance(last, dict) else {}


class Cluster:
    """No node runs before `start`. `settings` are keys of `[pyramid]`.

    Each command and request is sent once, except within `expecting_outages`.
    """

    def __init__(
        self, site: Site, pyramids: int = 1, store: Store | None = None, /, **settings: str
    ) -> None:
        self.binary, self.store = site.binary, store
        self.folder = Path(tempfile.mkdtemp(prefix="cluster-", dir=site.folder))
        self.settings = {**SETTINGS, **({"tier_interval": "200ms"} if store else {}), **settings}
        self.pyramids: dict[str, Node] = {}
        # The names of the nodes that are killed, stopped or paused.
        self.away: set[str] = set()
        self.expects_outages = False
        self.obelisk = self.new_node("obelisk", "obelisk", 0)
        self.plan_pyramids(pyramids)

    def new_node(self, name: str, role: str, number: int) -> Node:
        """The Obelisk has the number 0."""
        return Node(self.binary, self.folder, name, role)

    def plan_pyramids(self, count: int) -> list[str]:
        for number in range(len(self.pyramids) + 1, len(self.pyramids) + 1 + count):
            node = self.new_node(f"pyramid-{number}", "pyramid", number)
            node.obelisks, self.pyramids[node.name] = [self.obelisk], node
        return list(self.pyramids)[-count:]

    @property
    def nodes(self) -> list[Node]:
        return [self.obelisk, *self.pyramids.values()]

    def start(self) -> Self:
        """Leaders and replicas stay where they are, unless a scenario moves them."""
        self.start_processes()
        self.login()
        self.wait_for_links()
        self.run("cluster", "set", "auto_balance=off")
        self.id: str = self.get("/v1/status")["cluster"]
        self.prefix = f"{PREFIX}/{self.id}/"
        return self

    def start_processes(self) -> None:
        """Waits only until each node is ready."""
        self.obelisk.start()
        self.spawn_pyramids(*self.pyramids)

    def login(self) -> None:
        """Only a secure cluster needs a login."""

    def spawn_pyramids(self, *names: str) -> None:
        for name in names:
            node = self.pyramids[name]
            node.cluster_settings = (
                self.store.settings(name) if self.store else {}
            ) | self.settings
            node.spawn()
        for name in names:
            self.pyramids[name].wait_ready()
        self.away -= set(names)

    def start_pyramids(self, *names: str) -> None:
        self.spawn_pyramids(*names)
        self.wait_for_links()

    def add_pyramids(self, count: int) -> list[str]:
        self.start_pyramids(*(names := self.plan_pyramids(count)))
        return names

    def wait_for_links(self, *others: str) -> None:
        """Waits until the running Pyramids see each other, and the nodes with these names."""
        for node in self.running():
            eventually(
                lambda: {one["name"] for one in node.request("/v1/nodes")["nodes"] if one["up"]},
                lambda up: up >= {*self.pyramids, *others} - self.away,
                f"the links of {node.name}",
            )

    def wait_for_leaders(self) -> None:
        """Waits until each running Pyramid knows a running leader of each partition."""
        for node in (running := self.running()):
            eventually(
                lambda: {one["leader"] for one in node.request("/v1/cluster")["partitions"]},
                lambda leaders: leaders <= {one.name for one in running},
                f"the leaders that {node.name} knows",
            )

    def restart(self, **settings: str) -> None:
        """Restarts the Pyramids, which also empties their caches."""
        for node in self.running():
            node.stop()
        self.settings.update(settings)
        self.start_pyramids(*self.pyramids)
        self.wait_for_leaders()

    def stop(self, name: str) -> None:
        note(f"stopping {name}")
        self.away.add(name)
        self.pyramids[name].stop()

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
        for node in reversed(self.nodes):
            node.kill()
        for node in self.nodes:
            shutil.rmtree(node.data)

    def running(self) -> list[Node]:
        """The Pyramids that are not away."""
        for name, node in self.pyramids.items():
            assert node.is_running or name in self.away, f"{name} has ended"
        return [node for name, node in self.pyramids.items() if name not in self.away]

    def bootstrap(self) -> str:
        return ",".join(node.kafka for node in self.pyramids.values() if node.name not in self.away)

    def metric(self, name: str) -> float:
        """The sum of a metric of the bucket over the running Pyramids."""
        return sum(node.metric(f"pyralog_tier_{name}") for node in self.running())

    def objects(self, prefix: str) -> list[str]:
        assert self.store
        return sorted(name for name in self.store.names() if name.startswith(prefix))

    @contextmanager
    def expecting_outages(self) -> Iterator[None]:
        """For a scenario's faults. All threads repeat `run` and `request` while an error asks for that."""
        before, self.expects_outages = self.expects_outages, True
        try:
            yield
        finally:
            self.expects_outages = before

    def outcome(self, attempt: Callable[[], T], is_outage: Callable[[T], bool], what: str) -> T:
        return eventually(attempt, lambda one: not (self.expects_outages and is_outage(one)), what)

    def command(self, *words: str) -> list[str]:
        servers = ",".join(f"http://{node.http}" for node in self.running())
        return [self.binary, *words, f"--server={servers}"]

    def try_run(self, *words: str, stdin: str = "") -> Finished:
        return run_command(self.command(*words), stdin)

    def run(self, *words: str, stdin: str = "") -> str:
        """Returns the output of a command that must succeed."""
        attempt = lambda: self.try_run(*words, stdin=stdin)
        return output_of(self.outcome(attempt, lambda one: one.returncode == EXIT_RETRY, words[0]))

    def try_request(self, method: str, path: str, body: object = None) -> list[Any]:
        """Returns the JSON documents of the response."""
        try:
            response = self.running()[0].send(method, path, body)
        except (ConnectionError, HTTPException) as cause:
            return [{"error": {"code": "no-response", "message": repr(cause), "remedy": "retry"}}]
        return [json.loads(line) for line in response.body.splitlines()]

    def request(
        self, method: str, path: str, body: object = None, accept: str | None = None
    ) -> list[Any]:
        """Fails at any error but the one with the code `accept`."""

        def is_outage(documents: list[Any]) -> bool:
            error = error_of(documents)
            if not error or error["code"] == accept:
                return False
            note(f"{method} {path}: {error}")
            return error["remedy"] in RETRY_REMEDIES

        documents = self.outcome(lambda: self.try_request(method, path, body), is_outage, path)
        error = error_of(documents)
        assert not error or error["code"] == accept, f"{method} {path}: {error}"
        return documents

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


@contextmanager
def three_pyramids(
    binary: str, folder: str | Path, prepare: Callable[[Node], None] = lambda _pyramid: None
) -> Iterator[list[Node]]:
    """Pyramids with all defaults of the product, also balancing. `prepare` runs before their start."""
    cluster = Cluster(Site(binary, Path(folder)), 3)
    cluster.settings.clear()
    for pyramid in cluster.pyramids.values():
        prepare(pyramid)
    try:
        cluster.start_processes()
        cluster.wait_for_links()
        yield cluster.running()
    finally:
        for node in reversed(cluster.nodes):
            node.kill()
