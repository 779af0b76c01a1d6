"""A proxy before the GCS server. It counts and delays requests, and injects faults.

Each node gets a port of its own, so the proxy knows who has sent a request.
"""

import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from scenario.store import BUCKET
from scenario.web import Request, Response, serve

from .gcs import Gcs, error


@dataclass(frozen=True)
class Call:
    """`verb` is the HTTP method, or LIST or COPY. The `name` of a listing is its prefix."""

    node: str
    verb: str
    name: str

    def matches(self, verb: str, prefix: str) -> bool:
        return self.verb == verb and self.name.startswith(prefix)


Forward = Callable[[], Response]
# A fault decides whether and when the store gets the request. None closes the connection.
Fault = Callable[[Call, Forward], Response | None]


def healthy(call: Call, forward: Forward) -> Response:
    return forward()


def down(call: Call, forward: Forward) -> None:
    return None


def throttled(call: Call, forward: Forward) -> Response:
    return error(503, "SlowDown")


class Proxy:
    def __init__(self, folder: Path) -> None:
        self.store = Gcs(folder)
        self.calls: list[Call] = []
        self.delay_s = 0.0
        self.fault: Fault = healthy

    def settings(self, node: str) -> dict[str, str]:
        address = serve(partial(self.respond, node))
        return {**self.store.settings(node), "tier_endpoint": f"http://{address}"}

    def names(self) -> list[str]:
        return self.store.names()

    def count(self, verb: str, prefix: str) -> int:
        return sum(call.matches(verb, prefix) for call in self.calls)

    def respond(self, node: str, request: Request) -> Response | None:
        if "list-type" in request.query:
            call = Call(node, "LIST", request.query.get("prefix", ""))
        else:
            verb = "COPY" if "x-goog-copy-source" in request.headers else request.method
            call = Call(node, verb, request.path.removeprefix(f"/{BUCKET}/"))
        self.calls.append(call)
        time.sleep(self.delay_s)
        return self.fault(call, partial(self.store.respond, request))
