"""A log of a cluster: its replicas, its files and its backup."""

import os
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Any, Self

from .checks import eventually
from .cluster import Cluster, error_of

SEGMENT_BYTES = 65_536
BACKED_UP = {"segment.bytes": str(SEGMENT_BYTES)}
TIERED = {**BACKED_UP, "remote.storage.enable": "true", "local.retention.bytes": str(SEGMENT_BYTES)}
CENTURY_MS = 100 * 365 * 86_400_000


def folder_bytes(folder: Path) -> int:
    total = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            with suppress(FileNotFoundError):
                total += Path(parent, name).stat().st_size
    return total


class Log:
    def __init__(self, cluster: Cluster, name: str) -> None:
        self.cluster, self.name, self.path = cluster, name, f"/v1/logs/{name}"
        self.wakes = 0

    def create(self, settings: dict[str, str], **fields: object) -> Self:
        body = {"name": self.name, "settings": settings, **fields}
        self.cluster.request("POST", "/v1/logs", body)
        self.wait_in_sync()
        return self

    def alter(self, settings: dict[str, str]) -> None:
        self.cluster.request("PATCH", self.path, {"settings": settings})

    def delete(self) -> None:
        self.cluster.request("DELETE", self.path)

    @cached_property
    def number(self) -> int:
        return int(self.cluster.get(self.path)["number"])

    @property
    def prefix(self) -> str:
        """The folder of the first partition in the bucket."""
        return f"{self.cluster.prefix}logs/{self.number}/0/"

    def partitions(self) -> list[dict[str, Any]]:
        return list(self.cluster.get(self.path)["partitions"])

    def leader(self) -> str:
        """Waits until a running node leads the first partition."""
        running = [node.name for node in self.cluster.running()]
        return str(
            eventually(self.partitions, lambda all_: all_[0]["leader"] in running, "a leader")[0][
                "leader"
            ]
        )

    def wait_in_sync(self) -> None:
        def is_in_sync(log: dict[str, Any]) -> bool:
            return not log["incomplete_copies"] and all(
                one["leader"] and all(replica["in_sync"] for replica in one["replicas"])
                for one in log["partitions"]
            )

        eventually(lambda: self.cluster.get(self.path), is_in_sync, f"the replicas of {self.name}")

    def disk_bytes(self, *nodes: str) -> int:
        """The size of the partition folders, by default on all Pyramids."""
        folders = (self.cluster.pyramids[name].data for name in nodes or self.cluster.pyramids)
        return sum(folder_bytes(data / f"pyramid/logs/{self.number}") for data in folders)

    def value(self, key: str) -> str | None:
        found = self.cluster.request("GET", f"{self.path}/keys/{key}", accept="key-not-found")
        return None if error_of(found) else str(found[0]["value"])

    def read(self, query: str = "from=start") -> list[Any]:
        return self.cluster.request("GET", f"{self.path}/records?until_end=true&{query}")

    def wait_backup(self, is_done: Callable[[dict[str, Any]], object], what: str) -> dict[str, Any]:
        """Waits for the backup of all partitions, and returns the state of the first one."""

        def states() -> list[dict[str, Any]]:
            every = self.cluster.get("/v1/backup")["partitions"]
            return [one for one in every if one["log"] == self.name]

        return eventually(
            states, lambda all_: all_ and all(map(is_done, all_)), f"{what} of {self.name}"
        )[0]

    def backup(self, field: str) -> int:
        return int(self.wait_backup(lambda one: one[field] is not None, field)[field])

    def wait_uploaded(self) -> None:
        self.wait_backup(lambda one: one["end"] == (one["uploaded_end"] or 0), "the upload")

    def wake_cleanup(self) -> None:
        """A changed retention starts the cleanup pass, which otherwise runs every ten seconds."""
        self.wakes += 1
        self.alter({"retention.ms": str(CENTURY_MS + self.wakes)})

    def wait_cold(self, local_records_max: int = 150) -> None:
        """The default is a little more than two segments of records of 1 kB."""

        def is_cold(one: dict[str, Any]) -> bool:
            if one["local_start"] and one["end"]:
                if one["end"] - one["local_start"] <= local_records_max:
                    return True
            self.wake_cleanup()
            return False

        self.wait_uploaded()
        self.wait_backup(is_cold, "the local removal")

    def verify(self) -> None:
        self.cluster.run("backup", "verify", self.name)

    def wait_swept(self) -> None:
        """Waits until the bucket has only the newest manifest and the objects that it names."""

        def surplus() -> dict[str, int]:
            names = self.cluster.objects(self.prefix + "objects/")
            marks = [name for name in names if 0 < int(name.rpartition("-")[2], 16) < 1 << 43]
            # The last start mark stays while the first object has deleted records.
            objects = [name for name in names if name not in marks[-1:]]
            manifests = self.cluster.objects(self.prefix + "manifests/")
            return {
                "objects": len(objects) - self.backup("objects"),
                "manifests": len(manifests) - 1,
            }

        eventually(surplus, lambda counts: not any(counts.values()), "the sweep of the surplus")
        self.verify()
