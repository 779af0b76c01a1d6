"""A Kafka connection that sends any request in any version. The schemas are those of kafka-python."""

import json
import re
import socket
import ssl
import struct
from functools import cache
from io import BytesIO
from pathlib import Path
from typing import Any

import kafka
from scenario.checks import TIMEOUT_S
from scenario.secure import PASSWORD

SCHEMAS = Path(kafka.__file__).parent / "protocol/schemas/resources"
NUMBERS = {
    "bool": "?",
    "int8": "b",
    "int16": "h",
    "uint16": "H",
    "int32": "i",
    "int64": "q",
    "float64": "d",
}
Fields = dict[str, Any]


@cache
def schema(name: str) -> Any:
    return json.loads(re.sub(r"(?m)^\s*//.*$", "", (SCHEMAS / f"{name}.json").read_text()))


def is_in(version: int, versions: str) -> bool:
    if versions == "none":
        return False
    first, _, last = versions.replace("+", "-9999").partition("-")
    return int(first) <= version <= int(last or first)


class Codec:
    """Encodes and decodes the messages of one version."""

    def __init__(self, api: str, version: int) -> None:
        self.api, self.version = api, version
        self.is_flexible = is_in(version, schema(f"{api}Request")["flexibleVersions"])
        self.common = {
            f"[]{one['name']}": one
            for message in ("Request", "Response")
            for one in schema(api + message).get("commonStructs", [])
        }

    def fields(self, structure: Any) -> list[Any]:
        return [
            one
            for one in self.common.get(structure.get("type"), structure)["fields"]
            if is_in(self.version, one["versions"]) and "tag" not in one
        ]

    def request(self, values: Fields) -> bytes:
        """A field takes the value with its name, or else with its entity type.

        An array gets one element, unless its value is a list.
        """
        structure = schema(f"{self.api}Request")
        head = (
            struct.pack(">hhih", structure["apiKey"], self.version, 7, -1)
            + b"\0" * self.is_flexible
        )
        frame = head + self.encode(structure, "struct", values)
        return struct.pack(">i", len(frame)) + frame

    def length(self, length: int, code: str) -> bytes:
        if not self.is_flexible:
            return struct.pack(f">{code}", length)
        rest, encoded = length + 1, b""
        while rest > 127:
            rest, encoded = rest >> 7, encoded + bytes([rest & 127 | 128])
        return encoded + bytes([rest])

    def encode(self, field: Any, kind: str, values: Fields) -> bytes:
        value = values.get(field["name"], values.get(field.get("entityType"), ...))
        code = "h" if kind == "string" else "i"
        if kind == "Cursor":
            return (
                b"\1" + self.encode(field, "struct", value) if isinstance(value, dict) else b"\xff"
            )
        if value is None and is_in(self.version, field.get("nullableVersions", "none")):
            return self.length(-1, code)
        if kind.startswith("[]"):
            items = value if isinstance(value, list) else [{}]
            element = {**field, "nullableVersions": "none"}
            overrides = (one if isinstance(one, dict) else {field["name"]: one} for one in items)
            return self.length(len(items), code) + b"".join(
                self.encode(element, kind[2:], values | one) for one in overrides
            )
        if kind in NUMBERS:
            default = field.get("default", 0)
            number = (
                value
                if isinstance(value, int | float)
                else {"true": 1, "false": 0}.get(default, default)
            )
            return struct.pack(
                f">{NUMBERS[kind]}",
                int(number.replace("null", "0"), 0) if isinstance(number, str) else number,
            )
        if kind == "uuid":
            return value if isinstance(value, bytes) else bytes(16)
        if kind in ("string", "bytes", "records"):
            data = (
                value.encode()
                if isinstance(value, str)
                else value
                if isinstance(value, bytes)
                else b"x"
            )
            return self.length(len(data), code) + data
        return (
            b"".join(self.encode(one, one["type"], values) for one in self.fields(field))
            + b"\0" * self.is_flexible
        )

    def response(self, frame: bytes) -> Any:
        source = BytesIO(frame[4:])
        if self.api != "ApiVersions":
            self.skip_tags(source)
        decoded = self.decode(schema(f"{self.api}Response"), "struct", source)
        assert not source.read(), f"{self.api} v{self.version} has bytes after its end"
        return decoded

    def varint(self, source: BytesIO) -> int:
        byte = source.read(1)[0]
        return byte if byte < 128 else byte - 128 + (self.varint(source) << 7)

    def skip_tags(self, source: BytesIO) -> None:
        for _ in range(self.varint(source) if self.is_flexible else 0):
            self.varint(source)
            source.read(self.varint(source))

    def decode(self, field: Any, kind: str, source: BytesIO) -> Any:
        if kind in NUMBERS:
            return struct.unpack(f">{NUMBERS[kind]}", source.read(struct.calcsize(NUMBERS[kind])))[
                0
            ]
        if kind == "uuid":
            return source.read(16)
        if kind == "Cursor" and source.read(1) == b"\xff":
            return None
        if kind.startswith("[]") or kind in ("string", "bytes", "records"):
            plain = "int16" if kind == "string" else "int32"
            length = self.varint(source) - 1 if self.is_flexible else self.decode({}, plain, source)
            if kind.startswith("[]"):
                return [self.decode(field, kind[2:], source) for _ in range(length)]
            return source.read(max(length, 0))
        decoded = {one["name"]: self.decode(one, one["type"], source) for one in self.fields(field)}
        self.skip_tags(source)
        return decoded


def error_codes(decoded: Any) -> set[int]:
    """All error codes of a response, without 0."""
    if isinstance(decoded, list):
        return {code for item in decoded for code in error_codes(item)}
    if not isinstance(decoded, dict):
        return set()
    own = {value for name, value in decoded.items() if name.endswith("ErrorCode") and value}
    return own | error_codes(list(decoded.values()))


def plain_login(user: str, password: str = PASSWORD) -> bytes:
    handshake = Codec("SaslHandshake", 1).request({"Mechanism": "PLAIN"})
    return handshake + Codec("SaslAuthenticate", 1).request({"AuthBytes": f"\0{user}\0{password}"})


class KafkaConnection:
    def __init__(self, host: str, tls: ssl.SSLContext | None, port: int = 9092) -> None:
        plain = socket.create_connection((host, port), TIMEOUT_S)
        self.socket = tls.wrap_socket(plain, server_hostname=host) if tls else plain
        self.reader = self.socket.makefile("rb")

    def login(self, user: str) -> "KafkaConnection":
        self.socket.sendall(plain_login(user))
        for api in ("SaslHandshake", "SaslAuthenticate"):
            assert not error_codes(Codec(api, 1).response(self.receive()))
        return self

    def receive(self) -> bytes:
        """Raises ConnectionError if the node has closed the connection."""
        length = self.reader.read(4)
        if not length:
            raise ConnectionError("the node has closed the connection")
        return self.reader.read(int.from_bytes(length))

    def call(self, api: str, version: int, values: Fields) -> Any:
        codec = Codec(api, version)
        self.socket.sendall(codec.request(values))
        return codec.response(self.receive())


def record_batch(value: bytes) -> bytes:
    builder = kafka.record.default_records.DefaultRecordBatchBuilder(
        2, 0, False, -1, -1, -1, 1 << 20
    )
    builder.append(0, None, b"key", value, [])
    return bytes(builder.build())


def produce_fields(log: str, value: bytes) -> Fields:
    return {
        "topicName": log,
        "transactionalId": None,
        "Acks": -1,
        "TimeoutMs": 10_000,
        "Records": record_batch(value),
    }
