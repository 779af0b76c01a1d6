"""The requests of Google Cloud Storage's XML API that Pyralog uses, on objects in memory."""

import threading
from dataclasses import dataclass, field
from datetime import datetime, timezone
from email.utils import format_datetime
from pathlib import Path
from urllib.parse import unquote
from xml.sax.saxutils import escape

from scenario.store import BUCKET, PREFIX, write_key
from scenario.web import Request, Response, serve

from .service_account import ServiceAccount


@dataclass
class Blob:
    content: bytes = field(repr=False)
    created: datetime = field(default_factory=lambda: datetime.now(timezone.utc))

    def headers(self) -> dict[str, str]:
        generation = str(int(self.created.timestamp() * 1e6))
        modified = format_datetime(self.created, usegmt=True)
        return {
            "etag": f'"{generation}"',
            "x-goog-generation": generation,
            "last-modified": modified,
        }


def elements(**texts: object) -> str:
    return "".join(f"<{name}>{escape(str(text))}</{name}>" for name, text in texts.items())


def error(status: int, code: str) -> Response:
    return Response(status, f"<Error>{elements(Code=code)}</Error>".encode())


class Gcs:
    def __init__(self, folder: Path) -> None:
        self.blobs: dict[str, Blob] = {}
        # Small pages make clients follow continuation tokens.
        self.page_size = 10
        self.account = ServiceAccount()
        self.key_file = write_key(folder / "gcs.key", self.account.key_text())
        self.lock = threading.Lock()
        self.address = serve(self.respond)

    def settings(self, node: str) -> dict[str, str]:
        return {
            "tier_url": f"gs://{BUCKET}/{PREFIX}",
            "tier_endpoint": f"http://{self.address}",
            "tier_key_file": self.key_file,
        }

    def names(self) -> list[str]:
        return list(self.below(""))

    def below(self, prefix: str) -> dict[str, Blob]:
        with self.lock:
            return {name: blob for name, blob in self.blobs.items() if name.startswith(prefix)}

    def respond(self, request: Request) -> Response:
        bucket, _, name = request.path[1:].partition("/")
        token = request.headers.get("authorization", "").removeprefix("Bearer ")
        if not self.account.has_signed(token):
            return error(401, "AuthenticationRequired")
        if bucket != BUCKET:
            return error(404, "NoSuchBucket")
        with self.lock:
            if not name:
                return self._list(request.query)
            if request.method == "PUT":
                return self._put(name, request)
            if name not in self.blobs:
                return error(404, "NoSuchKey")
            if request.method == "DELETE":
                del self.blobs[name]
                return Response(204)
            return get(self.blobs[name], request.headers.get("range"))

    def _put(self, name: str, request: Request) -> Response:
        if_absent = request.headers.get("x-goog-if-generation-match") == "0"
        if if_absent and name in self.blobs:
            return error(412, "PreconditionFailed")
        content = request.body
        if source := unquote(request.headers.get("x-goog-copy-source", "")).partition("/")[2]:
            if source not in self.blobs:
                return error(404, "NoSuchKey")
            content = self.blobs[source].content
        self.blobs[name] = Blob(content)
        return Response(200, headers=self.blobs[name].headers())

    def _list(self, query: dict[str, str]) -> Response:
        prefix, delimiter = query.get("prefix", ""), query.get("delimiter")
        entries = {}
        for name, blob in self.blobs.items():
            if not name.startswith(prefix) or name <= query.get("start-after", ""):
                continue
            if delimiter and (at := name.find(delimiter, len(prefix))) >= 0:
                common = name[: at + len(delimiter)]
                entries[common] = f"<CommonPrefixes>{elements(Prefix=common)}</CommonPrefixes>"
            else:
                modified = blob.created.isoformat(timespec="milliseconds")
                fields = elements(Key=name, Size=len(blob.content), LastModified=modified)
                entries[name] = f"<Contents>{fields}</Contents>"
        names = sorted(name for name in entries if name > query.get("continuation-token", ""))
        page = names[: self.page_size]
        # Elements of one kind are adjacent, as in the responses of the real service.
        body = "".join(sorted((entries[name] for name in page), key=lambda xml: xml.split(">")[0]))
        if page != names:
            body += elements(NextContinuationToken=page[-1])
        return Response(200, f"<ListBucketResult>{body}</ListBucketResult>".encode())


def get(blob: Blob, byte_range: str | None) -> Response:
    if byte_range is None:
        return Response(200, blob.content, blob.headers())
    size = len(blob.content)
    first, last = byte_range.removeprefix("bytes=").split("-")
    start, end = int(first), min(int(last or size) + 1, size)
    if start >= end:
        return error(416, "InvalidRange")
    headers = {**blob.headers(), "content-range": f"bytes {start}-{end - 1}/{size}"}
    return Response(206, blob.content[start:end], headers)
