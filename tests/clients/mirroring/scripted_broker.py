"""A Kafka broker whose partitions a test writes batch by batch.

It has one version of each request that a mirror needs, and ends the connection at any other one.
"""

import socket
import socketserver
import struct
import threading
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any

import crc32c

FETCH, LIST_OFFSETS, METADATA, API_VERSIONS, EPOCH_END, DESCRIBE_CONFIGS = 1, 2, 3, 18, 23, 32
OFFSET_OUT_OF_RANGE = 1
TIME_MS = int(time.time()) * 1000


def varint(number: int) -> bytes:
    rest, out = (number << 1) ^ (number >> 63), b""
    while rest >= 128:
        rest, out = rest >> 7, out + bytes([rest & 127 | 128])
    return out + bytes([rest])


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def array(elements: Iterable[bytes]) -> bytes:
    listed = list(elements)
    return struct.pack(">i", len(listed)) + b"".join(listed)


@dataclass
class Batch:
    """The record at offset N has the key `kN`, the value `vN` and the time `TIME_MS + N`."""

    offsets: range

    def encode(self) -> bytes:
        base, count, records = self.offsets.start, len(self.offsets), b""
        for offset in self.offsets:
            key, value = f"k{offset}".encode(), f"v{offset}".encode()
            fields = varint(len(key)) + key + varint(len(value)) + value + varint(0)
            record = b"\0" + varint(offset - base) * 2 + fields
            records += varint(len(record)) + record
        header = struct.pack(">hiqqqhii", 0, count - 1, TIME_MS + base, -1, -1, -1, -1, count)
        checked = header + records
        return struct.pack(">qiibI", base, len(checked) + 9, 0, 2, crc32c.crc32c(checked)) + checked


@dataclass
class Partition:
    batches: list[Batch] = field(default_factory=list)

    @property
    def end(self) -> int:
        return self.batches[-1].offsets.stop if self.batches else 0


class Request:
    def __init__(self, data: bytes) -> None:
        self.rest = data

    def take(self, layout: str) -> tuple[Any, ...]:
        size = struct.calcsize(">" + layout)
        values, self.rest = struct.unpack(">" + layout, self.rest[:size]), self.rest[size:]
        return values

    def string(self) -> str:
        return str(self.take(f"{self.take('h')[0]}s")[0].decode())

    def each(self) -> range:
        return range(self.take("i")[0])


class ScriptedBroker(socketserver.ThreadingTCPServer):
    """Change its topics under `lock`."""

    daemon_threads = True

    def __init__(self, topics: dict[str, list[Partition]]) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.topics, self.lock, self.cluster = topics, threading.Lock(), "scripted"
        self.host, self.port = "127.0.0.1", self.server_address[1]
        self.address = f"{self.host}:{self.port}"
        self.apis: dict[int, tuple[int, Callable[[Request], bytes]]] = {
            API_VERSIONS: (0, self.versions),
            METADATA: (7, self.metadata),
            LIST_OFFSETS: (2, self.offsets),
            FETCH: (9, self.fetch),
            DESCRIBE_CONFIGS: (1, self.configs),
            EPOCH_END: (2, self.epoch_ends),
        }
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, connection: Any, _address: Any) -> None:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        stream = connection.makefile("rb")
        try:
            while length := stream.read(4):
                request = Request(stream.read(int.from_bytes(length)))
                (api, _version, correlation), _client = request.take("hhi"), request.string()
                if api not in self.apis:
                    return
                with self.lock:
                    body = self.apis[api][1](request)
                connection.sendall(struct.pack(">ii", len(body) + 4, correlation) + body)
        except ConnectionError:
            pass

    def versions(self, _request: Request) -> bytes:
        rows = (struct.pack(">hhh", api, it, it) for api, (it, _) in self.apis.items())
        return b"\0\0" + array(rows)

    def metadata(self, _request: Request) -> bytes:
        def partition(number: int) -> bytes:
            return struct.pack(">hiii", 0, number, 1, 0) + array([]) * 3

        broker = struct.pack(">i", 1) + string(self.host) + struct.pack(">ih", self.port, -1)
        topics = (
            b"\0\0" + string(name) + b"\0" + array(map(partition, range(len(partitions))))
            for name, partitions in self.topics.items()
        )
        return bytes(4) + array([broker]) + string(self.cluster) + bytes(4) + array(topics)

    def each_partition(self, request: Request, answer: Callable[[int, Partition], bytes]) -> bytes:
        topics = []
        for _ in request.each():
            name = request.string()
            numbers = (request.take("i")[0] for _ in request.each())
            topics.append(string(name) + array(answer(it, self.topics[name][it]) for it in numbers))
        return array(topics)

    def offsets(self, request: Request) -> bytes:
        request.take("ib")

        def answer(number: int, it: Partition) -> bytes:
            return struct.pack(">ihqq", number, 0, -1, 0 if request.take("q") == (-2,) else it.end)

        return bytes(4) + self.each_partition(request, answer)

    def epoch_ends(self, request: Request) -> bytes:
        def answer(number: int, it: Partition) -> bytes:
            _current, epoch = request.take("ii")
            return struct.pack(">hiiq", 0, number, epoch, it.end)

        return bytes(4) + self.each_partition(request, answer)

    def fetch(self, request: Request) -> bytes:
        request.take("iiiibii")

        def answer(number: int, it: Partition) -> bytes:
            _epoch, offset, _start, _bytes_max = request.take("iqqi")
            code = 0 if offset <= it.end else OFFSET_OUT_OF_RANGE
            data = b"".join(one.encode() for one in it.batches if offset < one.offsets.stop)
            marks = struct.pack(">ihqqq", number, code, it.end, it.end, 0)
            return marks + array([]) + struct.pack(">i", len(data)) + data

        return bytes(10) + self.each_partition(request, answer)

    def configs(self, request: Request) -> bytes:
        results = []
        for _ in request.each():
            _type, name = request.take("b"), request.string()
            for _ in request.each():
                request.string()
            results.append(struct.pack(">hhb", 0, -1, 2) + string(name) + array([]))
        return bytes(4) + array(results)
