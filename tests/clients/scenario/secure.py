"""A cluster with TLS and logins, whose nodes are on hosts of their own."""

import base64
import json
import os
import ssl
import subprocess
from collections.abc import Sequence
from http.client import HTTPResponse, HTTPSConnection
from typing import Any

from .checks import TIMEOUT_S
from .cluster import Cluster
from .network import create_hosts, on_host
from .node import Finished, Node
from .site import Site

PASSWORD = "correct horse"


def basic(user: str, password: str = PASSWORD) -> str:
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


class SecureCluster(Cluster):
    """Pyramids at 10.0.0.1 and up, and an Obelisk after them. `start` logs in as admin.

    Its folder becomes the current and the home directory of this process.
    """

    def __init__(self, site: Site, pyramids: int = 1, /, **settings: str) -> None:
        *hosts, last = create_hosts(pyramids + 1)
        self.hosts = [last, *hosts]
        super().__init__(site, pyramids, None, **settings)
        os.environ["HOME"] = str(self.folder)
        os.chdir(self.folder)
        self.ca_file, self.admin = self.folder / "pyralog-ca.pem", ""
        self.run("cookie", "create", "cookie")
        self.copy_cookie(*self.nodes)

    def new_node(self, name: str, role: str, number: int) -> Node:
        """Each node has its own copy of the cookie."""
        host = self.hosts[number]
        addresses = [f"{host}:{port}" for port in (9092, 8080, 9093)]
        node = Node(self.binary, self.folder, name, role, addresses)
        node.launcher, node.cookie = on_host(host), self.folder / f"{name}.cookie"
        return node

    def copy_cookie(self, *nodes: Node) -> None:
        for node in nodes:
            subprocess.run(["cp", "-p", "cookie", node.cookie], check=True)

    def command(self, *words: str) -> list[str]:
        """The stored login has the servers."""
        return [self.binary, *words]

    def login(self) -> None:
        servers = ",".join(f"https://{node.http}" for node in self.pyramids.values())
        self.run("login", servers, "--cookie-file=cookie")
        self.run("client-config", "admin")
        self.admin = "Bearer " + self.run("token").strip()
        for node in self.nodes:
            node.tls, node.headers = self.tls(), {"Authorization": self.admin}

    def wait_for_links(self, *others: str) -> None:
        super().wait_for_links(self.obelisk.name, *others)

    def add_user(self, name: str, grant: str = "") -> None:
        self.run("user", "create", name, "--password-file=-", stdin=PASSWORD)
        if grant:
            self.run("grant", name, *grant.split())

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

    def kafka_settings(
        self, user: str, mechanism: str = "SCRAM-SHA-256", password: str = PASSWORD
    ) -> dict[str, Any]:
        """For librdkafka."""
        return {
            "bootstrap.servers": self.bootstrap(),
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(self.ca_file),
            "sasl.mechanism": mechanism,
            "sasl.username": user,
            "sasl.password": password,
        }

    def kcat(self, settings: dict[str, Any], *words: str, stdin: str = "") -> Finished:
        command = [
            "kcat",
            f"-m{TIMEOUT_S}",
            *(f"-X{key}={value}" for key, value in settings.items()),
            *words,
        ]
        return subprocess.run(
            command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_S
        )
