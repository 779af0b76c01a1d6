"""Azure Blob Storage, served by Azurite."""

import hmac
import os
from base64 import b64encode
from email.utils import formatdate
from pathlib import Path
from urllib.parse import urlencode
from xml.etree import ElementTree

from scenario.ports import HOST, free_port
from scenario.store import BUCKET, PREFIX, start_server, write_key
from scenario.web import send

ACCOUNT = "account"
KEY = b"a made-up key"


def key_text(key: bytes) -> str:
    return f"account_name = {ACCOUNT}\naccount_key = {b64encode(key).decode()}\n"


class Azure:
    def __init__(self, folder: Path) -> None:
        port = free_port()
        command = [
            f"{os.environ['CARGO_TARGET_DIR']}/azurite/node_modules/.bin/azurite-blob",
            *["--blobHost", HOST, "--blobPort", str(port), "--inMemoryPersistence"],
            *["--disableTelemetry", "--skipApiVersionCheck"],
        ]
        accounts = f"{ACCOUNT}:{b64encode(KEY).decode()}"
        environment = {"PATH": os.environ["PATH"], "AZURITE_ACCOUNTS": accounts}
        start_server(command, port, folder, environment)
        self.address = f"{HOST}:{port}"
        self.key_file = write_key(folder / "azure.key", key_text(KEY))
        self._ask_container("PUT")

    def settings(self, node: str) -> dict[str, str]:
        return {
            "tier_url": f"az://{BUCKET}/{PREFIX}",
            "tier_endpoint": f"http://{self.address}/{ACCOUNT}",
            "tier_key_file": self.key_file,
        }

    def names(self) -> list[str]:
        listing = ElementTree.fromstring(self._ask_container("GET", comp="list"))
        assert not listing.findtext("NextMarker"), "the listing has more than one page"
        return [blob.findtext("Name", "") for blob in listing.iter("Blob")]

    def _ask_container(self, method: str, **query: str) -> bytes:
        """Signs the request with the Shared Key scheme."""
        path, query = f"/{ACCOUNT}/{BUCKET}", {**query, "restype": "container"}
        headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
        standard_headers = [""] * 11
        lines = [method, *standard_headers, *map(":".join, headers.items())]
        lines += [f"/{ACCOUNT}{path}", *map(":".join, sorted(query.items()))]
        signature = b64encode(hmac.digest(KEY, "\n".join(lines).encode(), "sha256")).decode()
        headers["authorization"] = f"SharedKey {ACCOUNT}:{signature}"
        response = send(self.address, method, f"{path}?{urlencode(query)}", headers=headers)
        assert response.status < 300, response
        return response.body
