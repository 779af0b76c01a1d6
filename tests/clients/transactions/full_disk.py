"""An open transaction stops retention, but not on a full disk, where it could never end."""

import subprocess

from scenario.checks import equal, eventually, note
from scenario.site import Site
from tiering.cluster import Cluster, error_of
from tiering.log import BACKED_UP

from .known_log import KnownLog, Writer

VALUE_BYTES = 500_000


def retention_frees_a_full_disk(site: Site) -> None:
    disk = site.folder / "disk"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=500m", "none", disk], check=True)
    cluster = Cluster(Site(site.binary, disk), None)
    log = KnownLog(cluster, "events", VALUE_BYTES).create(BACKED_UP)
    log.write("old")
    writer = Writer(log, "slow").write("open")
    log.write("later", "later", "later")
    log.alter({"retention.bytes": "1"})

    def start() -> int:
        log.wake_cleanup()
        return int(log.partitions()[0]["start"])

    equal(eventually(start, bool, "retention"), writer.open[0].offset)

    note("the disk fills up")

    def append() -> dict[str, str]:
        body = {"value": "x" * VALUE_BYTES}
        return error_of(cluster.request_once("POST", f"{log.path}/records", body))

    errors = filter(None, (append() for _ in range(1_100)))
    equal(next(errors)["code"], "disk-full")
    eventually(start, writer.open[0].offset.__lt__, "retention on the full disk")
    writer.abort()
    writer.write("next").commit()
    log.wait_for_markers()
