"""A Kafka broker whose partitions a test writes batch by batch.

It stands for what Pyralog never sends: aborted batches, lost records and damage. It has one
version of each request that a mirror needs, and ends the scenario's connection at any other one.
"""

import gzip
import socket
import socketserver
import struct
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

import crc32c

FETCH, LIST_OFFSETS, METADATA, API_VERSIONS, EPOCH_END, DESCRIBE_CONFIGS = 1, 2, 3, 18, 23, 32
GZIP, APPEND_TIME, TRANSACTIONAL, CONTROL = 1, 8, 16, 32
OFFSET_OUT_OF_RANGE, FENCED_LEADER_EPOCH = 1, 74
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
    """The record at offset N has the key `kN`, the value `{text}N` and the time `TIME_MS + N`."""

    offsets: range
    kept: Sequence[int] | None = None
    text: str = "v"
    epoch: int = 0
    attributes: int = 0
    producer: int = -1
    change: Callable[[bytes], bytes] = bytes

    def encode(self) -> bytes:
        base, kept = self.offsets.start, self.offsets if self.kept is None else self.kept
        records = b""
        for offset in kept:
            key = b"\0\0\0\0" if self.attributes & CONTROL else f"k{offset}".encode()
            value = f"{self.text}{offset}".encode()
            fields = varint(len(key)) + key + varint(len(value)) + value + varint(0)
            record = b"\0" + varint(offset - base) * 2 + fields
            records += varint(len(record)) + record
        last_ms = TIME_MS if self.attributes & APPEND_TIME else -1
        session = (self.producer, *[0 if self.producer >= 0 else -1] * 2)
        header = (self.attributes, len(self.offsets) - 1, TIME_MS + base, last_ms, *session)
        checked = struct.pack(">hiqqqhii", *header, len(kept))
        checked += gzip.compress(records) if self.attributes & GZIP else records
        prefix = struct.pack(
            ">qiibI", base, len(checked) + 9, self.epoch, 2, crc32c.crc32c(checked)
        )
        return self.change(prefix + checked)


def lines(offsets: Iterable[int], text: str = "v") -> list[str]:
    """What kcat prints for these records."""
    return [f"{offset} {TIME_MS + offset} k{offset} {text}{offset}" for offset in offsets]


@dataclass
class Partition:
    batches: list[Batch] = field(default_factory=list)
    start: int = 0
    epoch: int = 0
    # The producer and the first offset of each aborted transaction.
    aborted: list[tuple[int, int]] = field(default_factory=list)
    open_from: int | None = None

    @property
    def end(self) -> int:
        return self.batches[-1].offsets.stop if self.batches else self.start

    @property
    def stable_end(self) -> int:
        return self.end if self.open_from is None else self.open_from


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

    def __init__(self, topics: dict[str, list[Partition]], has_epochs: bool = True) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.topics, self.lock, self.cluster = topics, threading.Lock(), "scripted"
        self.settings: dict[str, dict[str, str]] = {}
        self.host, self.port = "127.0.0.1", self.server_address[1]
        self.address = f"{self.host}:{self.port}"
        self.unknown_requests: list[int] = []
        self.apis: dict[int, tuple[int, Callable[[Request], bytes]]] = {
            API_VERSIONS: (0, self.versions),
            METADATA: (7, self.metadata),
            LIST_OFFSETS: (2, self.offsets),
            FETCH: (9, self.fetch),
            DESCRIBE_CONFIGS: (1, self.configs),
            **({EPOCH_END: (2, self.epoch_ends)} if has_epochs else {}),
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
                    return self.unknown_requests.append(api)
                with self.lock:
                    body = self.apis[api][1](request)
                connection.sendall(struct.pack(">ii", len(body) + 4, correlation) + body)
        except ConnectionError:
            pass

    def versions(self, _request: Request) -> bytes:
        rows = (struct.pack(">hhh", api, it, it) for api, (it, _) in self.apis.items())
        return b"\0\0" + array(rows)

    def metadata(self, _request: Request) -> bytes:
        def partition(number: int, it: Partition) -> bytes:
            return struct.pack(">hiii", 0, number, 1, it.epoch) + array([]) * 3

        broker = struct.pack(">i", 1) + string(self.host) + struct.pack(">ih", self.port, -1)
        topics = (
            b"\0\0" + string(name) + b"\0" + array(partition(*it) for it in enumerate(partitions))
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
        _replica, is_stable = request.take("ib")

        def answer(number: int, it: Partition) -> bytes:
            end = it.stable_end if is_stable else it.end
            return struct.pack(
                ">ihqq", number, 0, -1, it.start if request.take("q") == (-2,) else end
            )

        return bytes(4) + self.each_partition(request, answer)

    def epoch_ends(self, request: Request) -> bytes:
        def answer(number: int, it: Partition) -> bytes:
            current, epoch = request.take("ii")
            end = next((one.offsets.start for one in it.batches if one.epoch > epoch), it.end)
            code = 0 if current == it.epoch else FENCED_LEADER_EPOCH
            return struct.pack(">hiiq", code, number, epoch, end)

        return bytes(4) + self.each_partition(request, answer)

    def fetch(self, request: Request) -> bytes:
        request.take("iiiibii")

        def answer(number: int, it: Partition) -> bytes:
            epoch, offset, _start, _bytes_max = request.take("iqqi")
            code = 0 if it.start <= offset <= it.end else OFFSET_OUT_OF_RANGE
            code = code if epoch == it.epoch else FENCED_LEADER_EPOCH
            batches = [one for one in it.batches if offset < one.offsets.stop <= it.stable_end]
            data = b"" if code else b"".join(one.encode() for one in batches)
            passed = [
                one for one in it.batches if one.attributes & CONTROL and one.offsets.start < offset
            ]
            aborted = (
                struct.pack(">qq", producer, first)
                for producer, first in it.aborted
                if not any(
                    one.producer == producer and one.offsets.start >= first for one in passed
                )
            )
            marks = struct.pack(">ihqqq", number, code, it.end, it.stable_end, it.start)
            return marks + array(aborted) + struct.pack(">i", len(data)) + data

        return bytes(10) + self.each_partition(request, answer)

    def configs(self, request: Request) -> bytes:
        results = []
        for _ in request.each():
            _type, name = request.take("b"), request.string()
            keys = [request.string() for _ in request.each()]
            settings = [it for it in self.settings.get(name, {}).items() if it[0] in keys]
            rows = (string(key) + string(value) + bytes(3) + array([]) for key, value in settings)
            results.append(struct.pack(">hhb", 0, -1, 2) + string(name) + array(rows))
        return bytes(4) + array(results)
