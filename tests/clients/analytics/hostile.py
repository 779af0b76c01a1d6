"""Bad bytes on the PostgreSQL port of a node whose memory is capped."""

import resource
import socket
import struct
from contextlib import suppress
from random import Random

from scenario.checks import TIMEOUT_S, equal
from scenario.node import Node
from scenario.site import Site

from .postgres import address, connect, fails, rows, start

MUTATIONS = 1_500
SESSIONS_MAX = 256


def message(tag: bytes, body: bytes) -> bytes:
    return tag + struct.pack(">I", len(body) + 4) + body


def prepared(oid: int, value: bytes) -> bytes:
    """Runs `SELECT $1` with a binary parameter."""
    parse = message(b"P", b"\0SELECT $1\0" + struct.pack(">HI", 1, oid))
    bind = message(b"B", b"\0\0" + struct.pack(">HHHI", 1, 1, 1, len(value)) + value + b"\0\0")
    return parse + bind + message(b"D", b"P\0") + message(b"E", bytes(5)) + message(b"S", b"")


STARTUP = message(b"", struct.pack(">I", 3 << 16) + b"user\0u\0\0")
END = message(b"X", b"")


def cap_memory(node: Node) -> None:
    """An allocation of 512 MiB more would end the node, even if its pages were never touched."""
    limit = node.memory_bytes("VmData") + (512 << 20)
    resource.prlimit(node.pid, resource.RLIMIT_DATA, (limit, limit))


def bad_messages_are_refused(site: Site) -> None:
    (node,) = start(site).running()
    host, port = address(node).split(":")
    cap_memory(node)

    def exchange(sent: bytes, ends: bool = False) -> bytes:
        """Unless `ends`, the node must close the connection without waiting for more bytes."""
        with socket.create_connection((host, int(port)), TIMEOUT_S) as client:
            received = b""
            client.sendall(sent)
            if ends:
                with suppress(OSError):
                    client.shutdown(socket.SHUT_WR)
            with suppress(ConnectionResetError):
                while more := client.recv(65_536):
                    received += more
            return received

    assert b"no startup packet" in exchange(b"GET ")
    for words, sent in [
        (b"the limit is 1048576", b"Q\x7f\xff\xff\xff"),
        (b"invalid length", b"Q\0\0\0\0"),
        (b"malformed", message(b"B", b"\0\0\0\0\xff\xff\x7f\xff\xff\xff")),
        (b"not UTF-8", message(b"Q", b"SELECT '\xe9'\0")),
        (b"nested too deeply", message(b"Q", b"SELECT " + b"(" * 100_000 + b"\0")),
        (b"no valid bigint[]", prepared(1016, struct.pack(">5I", 1, 0, 20, 2**31 - 1, 1))),
        (b"no valid numeric", prepared(1700, struct.pack(">5H", 1, 32_767, 0, 0, 1))),
        (b"at most 1024", b"".join(message(b"P", b"%d\0\0\0\0" % at) for at in range(2_000))),
        (
            b"with 8 MiB",
            b"".join(message(b"P", b"%d" % at + b"n" * 10**6 + bytes(4)) for at in range(10)),
        ),
    ]:
        assert words in (received := exchange(STARTUP + sent + END)), (words, received[-300:])

    random, valid = Random(1), STARTUP + prepared(1007, struct.pack(">7I", 1, 0, 23, 1, 1, 4, 7))
    assert b"{7}" in exchange(valid + END)
    for _ in range(MUTATIONS):
        changed = bytearray(valid)
        for _ in range(random.randint(1, 3)):
            changed[random.randrange(len(changed))] = random.choice(
                [0, 1, 127, 255, random.randrange(256)]
            )
        exchange(bytes(changed), ends=True)

    connections = [connect(node) for _ in range(SESSIONS_MAX)]
    fails(None, "limit of 256", lambda: connect(node))
    equal(rows(connections[0], "SELECT 1"), [(1,)])
    assert "panicked" not in node.log.read_text()
