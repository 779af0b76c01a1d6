"""A cluster with the mirror `old`."""

import tempfile
from pathlib import Path
from typing import Any

from scenario.checks import equal_lines, eventually
from scenario.cluster import Cluster
from scenario.site import Site
from tiering import kafka


class Mirror(Cluster):
    def __init__(self, site: Site, source: str, pyramids: int = 1, /, **settings: str) -> None:
        """`source` has the addresses of the source, and may go on with further lines of its file."""
        self.sources = Path(tempfile.mkdtemp(prefix="sources-", dir=site.folder))
        self.set_source(source)
        super().__init__(site, pyramids, mirror_sources_dir=str(self.sources), **settings)

    def set_source(self, source: str) -> None:
        (self.sources / "old.properties").write_text(f"bootstrap.servers={source}\n")

    def mirror(self, verb: str, *flags: str) -> str:
        return self.run("mirror", verb, "old", *flags)

    def refused(self, verb: str, *flags: str) -> str:
        """The message of a command that must fail."""
        ended = self.try_run("mirror", verb, "old", *flags)
        assert ended.returncode, ended
        return ended.stdout + ended.stderr

    def status(self) -> Any:
        return self.get("/v1/mirrors/old")

    def partition_states(self) -> dict[str, Any]:
        partitions = self.get("/v1/mirrors")["mirrors"][0]["partitions"]
        return {f"{it['log']}/{it['partition']}": it for it in partitions}

    def wait_for(self, partition: str, **fields: object) -> Any:
        """Waits until the status of a partition has these fields."""
        return eventually(
            lambda: self.partition_states().get(partition, {}),
            lambda found: fields.items() <= found.items(),
            f"{fields} of {partition}",
        )

    def wait_for_end(self, partition: str, end: int) -> None:
        self.wait_for(partition, state="current", end_offset=end)

    def wait_for_group(self, name: str, state: str) -> str:
        """Returns the reason for the state."""
        groups = eventually(
            lambda: {it["name"]: it for it in self.status()["groups"]},
            lambda found: found.get(name, {}).get("state") == state,
            f"{name} is {state}",
        )
        return str(groups[name]["reason"])

    def assert_equals(self, source: Cluster, log: str) -> int:
        """Waits for the end of each partition, and returns the number of their records."""
        count = 0
        query = f"SELECT high FROM sys.partitions WHERE log = '{log}' ORDER BY partition"
        ends = eventually(
            lambda: source.sql(query), lambda it: "".join(it).isdigit() and all(it), "the ends"
        )
        for number, end in enumerate(ends):
            self.wait_for_end(f"{log}/{number}", int(end))
            expected = kafka.kcat(source, log, partition=number)
            equal_lines(kafka.kcat(self, log, partition=number), expected)
            count += len(expected)
        return count
