"""An HTTP server around a function, and a client for single requests."""

import threading
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPSConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ssl import SSLContext, SSLError
from urllib.parse import parse_qsl, unquote, urlsplit

from .checks import TIMEOUT_S
from .ports import HOST


@dataclass
class Request:
    """The path is decoded, and the names of headers are in lower case."""

    method: str
    path: str
    query: dict[str, str]
    headers: dict[str, str]
    body: bytes


@dataclass
class Response:
    status: int
    body: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)


class Server(ThreadingHTTPServer):
    request_queue_size = 256


def serve(respond: Callable[[Request], Response | None], tls: SSLContext | None = None) -> str:
    """Returns the address of a new server. A response of None closes the connection."""

    class Connection(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def handle(self) -> None:
            with suppress(ConnectionError, SSLError):
                super().handle()

        def exchange(self) -> None:
            url, length = urlsplit(self.path), int(self.headers.get("content-length", 0))
            headers = {name.lower(): value for name, value in self.headers.items()}
            query, body = dict(parse_qsl(url.query)), self.rfile.read(length)
            request = Request(self.command, unquote(url.path), query, headers, body)
            # A killed node leaves an incomplete request, which must have no effect.
            if len(body) < length or (response := respond(request)) is None:
                self.close_connection = True
                return
            self.send_response_only(response.status)
            for header in {**response.headers, "content-length": str(len(response.body))}.items():
                self.send_header(*header)
            self.end_headers()
            if self.command != "HEAD":
                self.wfile.write(response.body)

        do_GET = do_HEAD = do_PUT = do_DELETE = exchange

    server = Server((HOST, 0), Connection)
    if tls:
        server.socket = tls.wrap_socket(server.socket, True, do_handshake_on_connect=False)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"{HOST}:{server.server_port}"


def send(
    address: str,
    method: str,
    target: str,
    body: bytes | None = None,
    headers: dict[str, str] | None = None,
    tls: SSLContext | None = None,
) -> Response:
    connection = (
        HTTPSConnection(address, timeout=TIMEOUT_S, context=tls)
        if tls
        else HTTPConnection(address, timeout=TIMEOUT_S)
    )
    with closing(connection):
        connection.request(method, target, body, headers or {})
        response = connection.getresponse()
        return Response(response.status, response.read())
