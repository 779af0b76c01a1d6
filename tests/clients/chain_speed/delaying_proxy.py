"""A TCP proxy that delays all bytes by the same time, without a limit for their rate."""

import socket
import threading
import time
from contextlib import suppress
from queue import SimpleQueue

# The time at which bytes are due, and these bytes. No bytes mean the end.
Delayed = SimpleQueue[tuple[float, bytes]]


class DelayingProxy:
    """Its threads run until the process ends."""

    def __init__(self, host: str) -> None:
        self.host = host
        self.delay_s = 0.0
        self.forwarded_bytes = 0

    def forward_to(self, address: str) -> None:
        """Listens on the port of this address."""
        host, port = address.rsplit(":", 1)
        listener = socket.create_server((self.host, int(port)))
        threading.Thread(target=self._accept, args=(listener, host, int(port)), daemon=True).start()

    def _accept(self, listener: socket.socket, host: str, port: int) -> None:
        while True:
            with suppress(ConnectionError):
                ends = (listener.accept()[0], socket.create_connection((host, port)))
                for source, target in (ends, ends[::-1]):
                    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    queue: Delayed = SimpleQueue()
                    threading.Thread(target=self._read, args=(source, queue), daemon=True).start()
                    threading.Thread(target=self._write, args=(target, queue), daemon=True).start()

    def _read(self, source: socket.socket, queue: Delayed) -> None:
        buffer = memoryview(bytearray(1 << 20))
        with suppress(OSError):
            while count := source.recv_into(buffer):
                queue.put((time.monotonic() + self.delay_s, bytes(buffer[:count])))
        queue.put((0, b""))

    def _write(self, target: socket.socket, queue: Delayed) -> None:
        with suppress(OSError):
            for due, content in iter(queue.get, (0, b"")):
                if (wait_s := due - time.monotonic()) > 0:
                    time.sleep(wait_s)
                target.sendall(content)
                self.forwarded_bytes += len(content)
            target.shutdown(socket.SHUT_WR)
