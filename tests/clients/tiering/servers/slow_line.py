"""A store behind a line whose connections share one rate of uploads."""

import socket
import threading
import time
from contextlib import suppress
from pathlib import Path

from scenario.ports import HOST

from .gcs import Gcs

CHUNK_BYTES = 16_384


class SlowLine(Gcs):
    def __init__(self, folder: Path, bytes_per_s: int) -> None:
        super().__init__(folder)
        self.bytes_per_s, self.carried_bytes = bytes_per_s, 0
        self.line = threading.Lock()
        self.free_at = 0.0
        self.store_port = int(self.address.rsplit(":", 1)[1])
        self.listener = socket.create_server((HOST, 0))
        self.listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2 * CHUNK_BYTES)
        self.address = f"{HOST}:{self.listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        while True:
            node, _ = self.listener.accept()
            store = socket.create_connection((HOST, self.store_port))
            for arguments in [(node, store, True), (store, node, False)]:
                threading.Thread(target=self._relay, args=arguments, daemon=True).start()

    def _relay(self, source: socket.socket, target: socket.socket, is_upload: bool) -> None:
        with suppress(OSError):
            while chunk := source.recv(CHUNK_BYTES):
                if is_upload:
                    self._wait_for_turn(len(chunk))
                target.sendall(chunk)
        with suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)
        source.close()

    def _wait_for_turn(self, size: int) -> None:
        with self.line:
            self.carried_bytes += size
            turn = self.free_at = max(self.free_at, time.monotonic()) + size / self.bytes_per_s
        time.sleep(max(0, turn - time.monotonic()))
