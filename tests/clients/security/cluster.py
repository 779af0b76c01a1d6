"""Nodes on hosts of their own, and the commands and requests that reach them."""

import base64
import json
import os
import ssl
import subprocess
from collections.abc import Sequence
from http.client import HTTPResponse, HTTPSConnection
from pathlib import Path
from typing import Any

from nodes import TIMEOUT_S, wait_until
from scenario.checks import eventually
from scenario.site import Site

from .network import create_hosts, on_host

EXIT_RETRY = 4
PASSWORD = "correct horse"


def basic(user: str, password: str = PASSWORD) -> str:
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


class HostNode:
    """A node with its own copy of the cookie. `settings` are keys of its section."""

    def __init__(self, binary: str, folder: Path, host: str, role: str, obelisks: str) -> None:
        self.binary, self.host, self.role = binary, host, role
        self.cookie, self.data = folder / f"{host}.cookie", folder / host
        self.output, self.log = folder / f"{host}.out", folder / f"{host}.log"
        link_key = "listen_addr" if role == "obelisk" else "link_addr"
        self.settings = {
            "http_addr": f"{host}:8080",
            link_key: f"{host}:9093",
            "cookie_file": str(self.cookie),
            "pharaoh_endpoints": obelisks,
            # This avoids most unplanned failovers on a busy machine.
            "raft_election_timeout_ms": "1000",
        }
        if role != "obelisk":
            self.settings["listen_addr"] = f"{host}:9092"
        self.process: subprocess.Popen[bytes] | None = None

    def spawn(self) -> None:
        section = "OBELISK" if self.role == "obelisk" else "PYRAMID"
        keys = {f"PYRALOG_{section}_{key.upper()}": value for key, value in self.settings.items()}
        command = [*on_host(self.host), self.binary, "--role", self.role, f"--data-dir={self.data}"]
        with self.output.open("w") as output, self.log.open("a") as log:
            self.process = subprocess.Popen(
                command, stdout=output, stderr=log, env={**os.environ, **keys}
            )

    def wait_ready(self) -> None:
        def is_ready() -> bool:
            assert self.process and self.process.poll() is None, self.log.read_text()[-2000:]
            return "ready" in self.output.read_text().splitlines()

        wait_until(is_ready, f"the start of {self.host}")

    def kill(self) -> None:
        assert self.process
        self.process.kill()
        self.process.wait(TIMEOUT_S)

    def restart(self) -> None:
        assert self.process
        self.process.terminate()
        self.process.wait(TIMEOUT_S)
        self.spawn()
        self.wait_ready()

    def memory_bytes(self) -> int:
        assert self.process
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(status.split("RssAnon:")[1].split()[0]) * 1024


class Cluster:
    """Pyramids at 10.0.0.1 and up, and an Obelisk after them. `start` logs in as admin."""

    def __init__(self, site: Site, pyramids: int = 1, **settings: str) -> None:
        self.binary, self.folder = site.binary, site.folder / "cluster"
        self.folder.mkdir()
        os.environ["HOME"] = str(self.folder)
        os.chdir(self.folder)
        *hosts, last = create_hosts(pyramids + 1)
        self.obelisk = HostNode(self.binary, self.folder, last, "obelisk", f"{last}:9093")
        self.pyramids = [
            HostNode(self.binary, self.folder, host, "pyramid", f"{last}:9093") for host in hosts
        ]
        self.nodes = [self.obelisk, *self.pyramids]
        for node in self.pyramids:
            node.settings.update(settings)
        self.bootstrap = ",".join(f"{host}:9092" for host in hosts)
        self.ca_file, self.admin = self.folder / "pyralog-ca.pem", ""
        self.run("cookie", "create", "cookie")
        self.copy_cookie(*self.nodes)

    def copy_cookie(self, *nodes: HostNode) -> None:
        for node in nodes:
            subprocess.run(["cp", "-p", "cookie", node.cookie], check=True)

    def start_nodes(self) -> None:
        for node in self.nodes:
            node.spawn()
        for node in self.nodes:
            node.wait_ready()

    def start(self) -> "Cluster":
        self.start_nodes()
        self.login()
        self.wait_for_links()
        self.run("cluster", "set", "auto_balance=off")
        return self

    def login(self, *flags: str) -> None:
        servers = ",".join(f"https://{node.host}:8080" for node in self.pyramids)
        self.run("login", servers, "--cookie-file=cookie", *flags)
        self.run("client-config", "admin")
        self.admin = "Bearer " + self.run("token").strip()

    def wait_for_links(self) -> None:
        for node in self.pyramids:
            eventually(
                lambda: self.get("/v1/nodes", node.host)["nodes"],
                lambda nodes: sum(one["up"] is True for one in nodes) == len(self.nodes),
                f"the links of {node.host}",
            )

    def try_run(self, *words: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        command = [self.binary, *words]
        return subprocess.run(
            command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_S
        )

    def run(self, *words: str, stdin: str = "") -> str:
        """Repeats a command while its exit code asks for that. Returns its output."""
        ended = eventually(
            lambda: self.try_run(*words, stdin=stdin),
            lambda one: one.returncode != EXIT_RETRY,
            words[0],
        )
        assert ended.returncode == 0, ended
        return ended.stdout

    def add_user(self, name: str, grant: str = "") -> None:
        self.run("user", "create", name, "--password-file=-", stdin=PASSWORD)
        if grant:
            self.run("grant", name, *grant.split())

    def sql(self, query: str) -> list[str]:
        """The rows as CSV."""
        return self.run("sql", "-o", "csv", query).splitlines()[1:]

    def tls(self, certificate: Sequence[str] = ()) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self.ca_file)
        if certificate:
            context.load_cert_chain(certificate[0], certificate[1])
        return context

    def open(
        self,
        login: str,
        method: str,
        path: str,
        body: object = None,
        host: str = "10.0.0.1",
        certificate: Sequence[str] = (),
    ) -> HTTPResponse:
        """`login` is the value of the header Authorization."""
        connection = HTTPSConnection(host, 8080, timeout=TIMEOUT_S, context=self.tls(certificate))
        text = body if body is None or isinstance(body, str) else json.dumps(body)
        connection.request(method, path, text, {"Authorization": login} if login else {})
        return connection.getresponse()

    def get(self, path: str, host: str = "10.0.0.1") -> Any:
        response = self.open(self.admin, "GET", path, host=host)
        document = json.load(response)
        assert response.status == 200, document
        return document

    def leader(self, log: str) -> str:
        """The host that leads the first partition. Its node has the name `host-N-pyramid`."""
        name: str = self.get(f"/v1/logs/{log}")["partitions"][0]["leader"]
        return f"10.0.0.{name.split('-')[1]}"

    def kafka_settings(
        self, user: str, mechanism: str = "SCRAM-SHA-256", password: str = PASSWORD
    ) -> dict[str, Any]:
        """For librdkafka."""
        return {
            "bootstrap.servers": self.bootstrap,
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(self.ca_file),
            "sasl.mechanism": mechanism,
            "sasl.username": user,
            "sasl.password": password,
        }

    def kcat(
        self, settings: dict[str, Any], *words: str, stdin: str = ""
    ) -> subprocess.CompletedProcess[str]:
        command = ["kcat", *(f"-X{key}={value}" for key, value in settings.items()), *words]
        return subprocess.run(
            command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_S
        )
