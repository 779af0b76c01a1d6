"""The bucket lacks a part of the cluster, or takes no writes."""

import os
import signal
import time

from scenario.checks import equal, eventually
from scenario.site import Site

from .. import kafka
from ..cluster import Cluster
from ..known_log import KnownLog
from ..log import BACKED_UP, Log
from ..servers.folder import Folder
from ..servers.gcs import Blob, Gcs
from ..servers.proxy import Proxy, down, healthy
from ..servers.web import Request
from .lost_files import damage
from .outages import cold_log

NOT_COPIED = {"remote.log.copy.disable": "true"}


def take_point(cluster: Cluster) -> str:
    """Returns the flag that restores it."""
    cluster.run("backup", "now")
    return f"--until={cluster.get('/v1/backup')['restore_point']['time_ms']}"


def refuse_writes(request: Request) -> None:
    if request.method == "PUT":
        raise ConnectionError


def each_restore_has_new_epochs(site: Site) -> None:
    """Triggers find a loss by the gap. The log has no manifest that could name its last epoch."""
    cluster = Cluster(site, store := Folder(site.folder), tier_interval="1h")
    Log(cluster, "rides").create(NOT_COPIED)
    for restores in [1, 2]:
        take_point(old := cluster)
        old.destroy()
        cluster = Cluster(site, store, tier_interval="1h")
        cluster.run("restore", "--from", old.id)
        equal(Log(cluster, "rides").partitions()[0]["epoch"] // 100_000, restores)


def a_damaged_point_leaves_the_earlier_ones(site: Site) -> None:
    old = Cluster(site, store := Gcs(site.folder), tier_interval="1h")
    log = KnownLog(old, "rides").create(NOT_COPIED)
    take_point(old)
    Log(old, "later").create({})
    log.write(10)
    until = take_point(old)
    log.alter({"remote.log.copy.disable": "false"})
    log.write(90)
    take_point(old)
    for folder in ["catalogs/", "points/"]:
        intact = store.blobs[name := old.objects(old.prefix + folder)[-1]]
        store.blobs[name] = Blob(intact.content[:-1])
        assert folder in old.run("backup", "verify", exit_codes=(1,))
        if folder == "catalogs/":
            store.blobs[name] = intact
    store.blobs[old.objects(old.prefix + "points/")[0]] = Blob(b"damaged")
    equal(old.get("/v1/backup/clusters")["clusters"][0]["restore_points"]["count"], 1)
    old.destroy()
    new = Cluster(site, store)
    assert "--until" in new.run_once("restore", "--from", old.id).stderr
    new.run("restore", "--from", old.id, until)
    equal(new.sql("SELECT count(*) FROM rides"), ["10"])


def restores_say_what_they_lack(site: Site) -> None:
    old = Cluster(site, store := Gcs(site.folder), tier_interval="1h")
    for name in ["first", "second"]:
        # No catalog is due between the creation and the deletion.
        young = Log(old, name).create(BACKED_UP)
        old.request("POST", f"{young.path}/records", {"value": "kept"})
        young.delete()
        old.run("log", "restore", name)
    early = old.run_once("log", "restore", "first", "--as=early", "--until=2020-01-01")
    assert "tier_delete_delay" in early.stderr and "several logs" in early.stderr, early
    store.remove(young.prefix + "objects/")
    young.delete()
    old.request("POST", f"{young.path}/restore", {})
    old.request("POST", "/v1/backup/upload")
    old.destroy()
    restore = Cluster(site, store).run_once("restore", "--from", old.id, "--newest")
    assert "leaves out 1 log" in restore.stderr, restore


def a_verification_repairs_a_backup(site: Site) -> None:
    """The next leader would not know the damage."""
    cluster = Cluster(site, store := Gcs(site.folder), tier_interval="1h")
    log = KnownLog(cluster, "rides").create(BACKED_UP)
    log.write(100)
    cluster.run("backup", "now")
    damage(store, cluster.objects(log.prefix + "objects/")[0])
    cluster.run("backup", "verify", log.name, exit_codes=(1,))
    cluster.restart()
    log.verify()
    log.restore_as("restored").check()


def cold_reads_need_no_writes(site: Site) -> None:
    cluster = Cluster(site, store := Gcs(site.folder))
    log = cold_log(cluster)
    store.on_request = refuse_writes
    cluster.restart()
    cluster.wait_for_error("tier-unavailable")
    log.check()


def a_name_is_reused_during_an_outage(site: Site) -> None:
    cluster = Cluster(site, store := Gcs(site.folder))
    KnownLog(cluster, "rides").create(BACKED_UP).write(10)
    cluster.run("backup", "now")
    healthy, store.on_request = store.on_request, refuse_writes
    cluster.run("log", "delete", "rides")
    KnownLog(cluster, "rides").create(BACKED_UP).write(3)
    time.sleep(1)
    until = f"--until={int(time.time() * 1000)}"
    store.on_request = healthy
    cluster.run("backup", "now")
    cluster.run("log", "restore", "rides", "--as=earlier", until)
    equal(cluster.sql("SELECT count(*) FROM earlier"), ["3"])


def a_crash_forgets_no_first_upload(site: Site) -> None:
    old = Cluster(site, store := Proxy(site.folder))
    log = Log(old, "rides").create({"scarab.ids": "false"})
    take_point(old)
    os.kill(old.obelisk.pid, signal.SIGSTOP)
    old.request("POST", "/v1/logs/rides/records", {"value": "first"})
    eventually(
        lambda: old.objects(log.prefix), lambda names: "manifests" in str(names), "an upload"
    )
    old.kill("pyramid-1")
    old.obelisk.kill()
    store.fault = down
    old.obelisk.start()
    old.start("pyramid-1")
    log.alter(NOT_COPIED)
    store.fault = healthy
    take_point(old)
    old.destroy()
    cluster = Cluster(site, store)
    cluster.run("restore", "--from", old.id)
    equal(cluster.sql("SELECT count(_value) FROM rides"), ["1"])


def records_outlast_the_end_of_their_uploads(site: Site) -> None:
    cluster = Cluster(site, store := Folder(site.folder))
    log = Log(cluster, "rides").create({"scarab.ids": "false"})
    kafka.produce(cluster, log.name, [kafka.Record("a", "ahead", int(time.time() + 600) * 1000)])
    cluster.run("backup", "now")
    log.alter(NOT_COPIED)
    for _ in range(2):
        take_point(old := cluster)
        old.destroy()
        cluster = Cluster(site, store)
        cluster.run("restore", "--from", old.id)
        equal(cluster.sql("SELECT count(_value) FROM rides"), ["1"])
