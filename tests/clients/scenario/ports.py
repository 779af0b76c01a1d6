"""Finds free ports for servers that start later, or restart on the same port.

The ports are below the range of local ports for outgoing connections. Otherwise the system could
give a client the port before the server binds it.

Such a port also looks free to other test processes. So each process reserves blocks of ports, and
uses only these. The blocks and their names are those of `tests/src/ports.rs`.
"""

import os
import socket
import threading
from collections.abc import Iterator

HOST = "127.0.0.1"
FIRST = 12_000
BLOCKS = 180
BLOCK_PORTS = 100


def _reserved_ports() -> Iterator[int]:
    """A reservation is an abstract Unix socket. The kernel releases it when the process ends."""
    for step in range(BLOCKS):
        # Consecutive tests start at different blocks, in case a node outlives its test.
        first = FIRST + (os.getpid() + step) % BLOCKS * BLOCK_PORTS
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as reservation:
            try:
                reservation.bind(f"\0pyralog-test-ports-{first}")
            except OSError:
                continue
            reservation.detach()
        yield from range(first, first + BLOCK_PORTS)
    raise RuntimeError(f"running tests have reserved all {BLOCKS} blocks of ports")


def _is_free(port: int) -> bool:
    try:
        socket.create_server((HOST, port)).close()
    except OSError:
        return False
    return True


_unused = filter(_is_free, _reserved_ports())
_lock = threading.Lock()


def free_port() -> int:
    """A free port that was not returned before, here or in another running process."""
    with _lock:
        return next(_unused)


def free_addresses(count: int) -> list[str]:
    return [f"{HOST}:{free_port()}" for _ in range(count)]
