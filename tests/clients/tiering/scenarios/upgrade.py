"""A cluster of the third release fills a bucket. `.ci/run --full` builds its program."""

import os
from dataclasses import replace
from pathlib import Path

from scenario.checks import note
from scenario.site import Site

from ..cluster import Cluster
from ..known_log import KnownLog
from ..log import BACKED_UP, TIERED
from ..servers.folder import Folder


def check_restore(site: Site, old: Cluster, logs: list[KnownLog]) -> None:
    new = Cluster(site, old.store)
    new.run("restore", "--from", old.id)
    for log in logs:
        log.expect_as(log.name, new).check()
    new.destroy()


def uploads_go_on_during_the_upgrade(site: Site) -> None:
    earlier = str(Path(os.environ["CARGO_TARGET_DIR"]) / "pyralog-0191cf37")
    cluster = Cluster(replace(site, binary=earlier), Folder(site.folder), 3)
    tiered = KnownLog(cluster, "tiered").create(TIERED)
    logs = [tiered, KnownLog(cluster, "plain").create(BACKED_UP)]

    def write() -> None:
        for log in logs:
            log.write(200)
            log.delete_before(log.start + 10)
            log.wait_uploaded()

    write()
    tiered.wait_cold()
    cluster.run("backup", "now")
    note("this release restores the bucket of the earlier one")
    check_restore(site, cluster, logs)

    # The first Pyramid also goes back once.
    first, *others = cluster.pyramids
    steps = [(first, site.binary), (first, earlier), (first, site.binary)]
    for name, binary in steps + [(name, site.binary) for name in others]:
        note(f"{name} gets {binary}")
        cluster.pyramids[name].stop()
        cluster.away.add(name)
        write()
        cluster.pyramids[name].command[0] = binary
        cluster.start(name)
        for log in logs:
            log.wait_in_sync()
        write()
        for log in logs:
            log.check()
            log.verify()
    cluster.obelisk.stop()
    cluster.binary = cluster.obelisk.command[0] = site.binary
    cluster.obelisk.start()
    write()
    cluster.run("backup", "now")
    assert cluster.get("/v1/backup")["restore_point"]["time_ms"]
    cluster.destroy()
    check_restore(site, cluster, logs)
