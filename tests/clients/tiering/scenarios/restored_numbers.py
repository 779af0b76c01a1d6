"""Counters, fencing tokens, ids and timestamps do not go back with a restore."""

import shutil
import subprocess
from pathlib import Path

from scenario.checks import equal
from scenario.site import Site

from ..cluster import Cluster, restored
from ..log import Log
from ..servers.folder import Folder

NUMBERS = {
    "exact": ("/v1/counters/exact", {"mode": "exact"}, "last"),
    "leased": ("/v1/counters/leased", {"mode": "leased"}, "last"),
    "fence": ("/v1/leases/report/acquire", {"ttl_ms": 1}, "fence"),
    "id": ("/v1/ids", {}, "last"),
    "timestamp": ("/v1/timestamps/strict", {}, "last"),
}


def take_numbers(cluster: Cluster) -> dict[str, int]:
    def take(path: str, body: object, field: str) -> int:
        return int(cluster.request("POST", path, body)[0][field])

    return {name: take(*request) for name, request in NUMBERS.items()}


def check_later(numbers: dict[str, int], earlier: dict[str, int]) -> None:
    equal([name for name in NUMBERS if numbers[name] <= earlier[name]], [])


def archives_repeat_no_value(site: Site) -> None:
    cluster = Cluster(site, None)
    nodes = [*cluster.running(), cluster.obelisk]
    take_numbers(cluster)
    for node in nodes:
        node.stop()
        # The arena of an Obelisk is a huge sparse file.
        archive = node.data.with_suffix(".archive")
        subprocess.run(["cp", "-a", "--sparse=always", node.data, archive], check=True)
    cluster.obelisk.start()
    cluster.start(*cluster.pyramids)
    earlier = take_numbers(cluster)
    assert earlier["exact"] < 1 << 32, "a start without --restored skips nothing"
    cluster.destroy()
    for node in nodes:
        shutil.move(node.data.with_suffix(".archive"), node.data)
    with restored(*nodes):
        cluster.obelisk.start()
        cluster.start(*cluster.pyramids)
    check_later(take_numbers(cluster), earlier)


def time_does_not_go_back(site: Site) -> None:
    """The clock of the old Obelisk is an hour ahead, which is longer than the lease of a lane."""
    old = Cluster(site, store := Folder(site.folder))
    library = next(Path("/usr/lib").glob("**/faketime/libfaketimeMT.so.1"))
    old.obelisk.stop()
    old.obelisk.environment = {
        "LD_PRELOAD": str(library),
        "FAKETIME": "+1h",
        "DONT_FAKE_MONOTONIC": "1",
    }
    old.obelisk.start()
    old.restart()
    take_numbers(old)
    log = Log(old, "events").create({})
    old.request("POST", f"{log.path}/records", {"value": "old"})
    old.run("backup", "now")
    earlier = take_numbers(old)
    old.destroy()

    new = Cluster(site, store)
    new.run("restore", "--from", old.id)
    new.request("POST", f"{log.path}/records", {"value": "new"})
    equal(
        new.sql("SELECT _value FROM events WHERE _scarab_id > 0 ORDER BY _scarab_id"),
        ["old", "new"],
    )
    check_later(take_numbers(new), earlier)
