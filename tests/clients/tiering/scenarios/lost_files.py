"""Buckets that lack manifests or objects, as after an incomplete copy."""

import subprocess
import time
from collections.abc import Callable

from scenario.checks import equal, equal_lines, eventually
from scenario.site import Site

from .. import kafka
from ..cluster import Cluster, error_of
from ..known_log import KnownLog
from ..log import BACKED_UP, TIERED, Log
from ..servers.gcs import Blob, Gcs
from ..servers.web import Request
from .outages import check_local_work, check_recovery, cold_log
from .restore_log import next_second


def check_cold_reads_fail(log: KnownLog) -> None:
    log.cluster.wait_for_error("storage-corrupt", "manifests/")
    for path in ["records?from=start&limit=1", "records?from=0&limit=1", "keys/key-0"]:
        error = error_of(log.cluster.request_once("GET", f"{log.path}/{path}"))
        equal(error.get("code"), "storage-corrupt")
    assert log.cluster.run_once("sql", f"SELECT count(*) FROM {log.name}").returncode != 0
    log.cluster.run("backup", "verify", log.name, exit_codes=(1,))


def missing_folder(site: Site) -> None:
    """Neither the next leader nor a restore takes the partition for an empty one."""
    store = Gcs(site.folder)
    cluster = Cluster(site, store, 3)
    log = cold_log(cluster)
    cluster.run("backup", "now")
    folder = store.below(log.prefix)
    store.remove(log.prefix)
    cluster.kill(killed := log.leader())
    log.leader()
    check_cold_reads_fail(log)
    cluster.start(killed)
    check_local_work(log)

    command = cluster.command("log", "restore", log.name, "--as", "restored")
    restore = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    Log(cluster, "restored").wait_backup(
        lambda one: (one["error"] or {}).get("code") == "storage-corrupt", "the error"
    )
    restore.kill()
    Log(cluster, "restored").delete()

    store.blobs.update(folder)
    check_recovery(log)
    store.remove(log.prefix)
    log.start = log.backup("local_start")
    cluster.run("log", "cut-backup", log.name, "--accept-data-loss")
    check_recovery(log)


def older_bucket(site: Site) -> None:
    """The bucket returns to a time before the log was tiered."""
    store = Gcs(site.folder)
    cluster = Cluster(site, store)
    log = KnownLog(cluster, "rides").create(BACKED_UP)
    log.write(10)
    log.wait_uploaded()
    older = store.below(log.prefix)
    log.alter(TIERED)
    log.write(400)
    log.wait_cold()
    current = store.below(log.prefix)
    store.remove(log.prefix)
    store.blobs.update(older)
    cluster.restart()
    check_cold_reads_fail(log)
    store.blobs.update(current)
    check_recovery(log)


def lost_manifests(site: Site) -> None:
    """The objects are intact, so a cut finds all records."""
    store = Gcs(site.folder)
    cluster = Cluster(site, store)
    log = cold_log(cluster)
    log.delete_before(30)
    for fault in ["newest is damaged", "all are damaged", "all are missing"]:
        log.write(300)
        log.wait_cold()
        manifests = cluster.objects(log.prefix + "manifests/")
        for name in manifests[-1:] if fault == "newest is damaged" else manifests:
            store.blobs[name] = Blob(b"?" + store.blobs[name].content[1:])
        if fault == "all are missing":
            store.remove(log.prefix + "manifests/")
        cluster.restart()
        check_cold_reads_fail(log)
        cluster.run("log", "cut-backup", log.name, "--accept-data-loss")
        check_recovery(log)
    log.restore_as("restored").check()


def damage(store: Gcs, name: str) -> None:
    """Changes one byte, which a listing does not show."""
    content = bytearray(store.blobs[name].content)
    content[100] ^= 1
    store.blobs[name] = Blob(bytes(content))


def lost_object(lose: Callable[[Gcs, str], None], site: Site) -> None:
    """A cut gives up only the records of the object."""
    store = Gcs(site.folder)
    cluster = Cluster(site, store, tier_interval="1h")
    log = KnownLog(cluster, "rides").create(TIERED)
    for _ in range(4):
        log.write(200)
        cluster.run("backup", "now")
    log.wait_cold()
    bases = {int(name.split("-")[-2]): name for name in cluster.objects(log.prefix + "objects/")}
    lose(store, bases[200])
    cluster.run("log", "cut-backup", log.name, "--accept-data-loss")
    cluster.restart()
    eventually(cluster.backup_errors, lambda errors: not errors, "the end of the errors")
    lost_end = min(base for base in bases if base > 200)
    lines = log.lines(0)
    equal_lines(kafka.kcat(cluster, log.name), lines[:200] + lines[lost_end:])
    equal(cluster.sql("SELECT count(*) FROM rides"), [str(1000 - lost_end)])
    equal([log.value("key-0"), log.value("key-200")], [log.records[0].value, None])
    log.verify()


def newest_manifests(site: Site) -> None:
    """A running leader notices the loss, and so does a restore."""
    store = Gcs(site.folder)
    cluster = Cluster(site, store, tier_interval="1h")
    log = KnownLog(cluster, "rides").create(BACKED_UP)
    for _ in range(4):
        log.write(10)
        cluster.run("backup", "now")
    manifests = cluster.objects(log.prefix + "manifests/")
    store.remove(manifests[-1])
    cluster.run("backup", "verify", log.name, exit_codes=(1,))
    store.remove(manifests[-2])
    log.delete()
    restore = cluster.run_once("log", "restore", log.name)
    assert restore.returncode != 0 and "is missing" in restore.stderr, restore


def damaged_local_records(site: Site) -> None:
    """The leader uploads them again, because the next one would not know the damage."""
    store = Gcs(site.folder)
    cluster = Cluster(site, store, tier_interval="1h")
    log = KnownLog(cluster, "rides").create(TIERED | {"local.retention.bytes": "-1"})
    for _ in range(3):
        log.write(100)
        cluster.run("backup", "now")
    damage(store, cluster.objects(log.prefix + "objects/")[1])
    cluster.run("backup", "verify", log.name, exit_codes=(1,))
    cluster.restart()
    log.alter(TIERED)
    log.wait_cold(100)
    log.check()
    log.verify()


def object_put_back(site: Site) -> None:
    """A cut gives up only the object that is still damaged."""
    store = Gcs(site.folder)
    cluster = Cluster(site, store, tier_interval="1h")
    log = KnownLog(cluster, "rides").create(TIERED)
    for _ in range(4):
        log.write(200)
        cluster.run("backup", "now")
    log.wait_cold()
    first, second = cluster.objects(log.prefix + "objects/")[:2]
    intact = store.blobs[second]
    for name in [first, second]:
        damage(store, name)
    cluster.run("backup", "verify", log.name, exit_codes=(1,))
    store.blobs[second] = intact
    cluster.run("log", "cut-backup", log.name, "--accept-data-loss")
    log.start = int(second.split("-")[-2])
    log.check()


def local_copy(site: Site) -> None:
    """The disks keep the records of an object that is known to be lost, and a cut uploads them again."""
    store = Gcs(site.folder)
    cluster = Cluster(site, store, tier_interval="1h")
    log = KnownLog(cluster, "rides").create(TIERED | {"local.retention.bytes": "-1"})
    log.write(300)
    cluster.run("backup", "now")
    store.remove(log.prefix + "objects/")

    def refuse_uploads(request: Request) -> None:
        if request.method == "PUT" and log.prefix in request.path:
            raise ConnectionError

    store.on_request = refuse_uploads
    cluster.run("backup", "verify", log.name, exit_codes=(1,))
    log.alter(TIERED)
    # A healthy log shows when local retention has run.
    healthy = KnownLog(cluster, "healthy").create(TIERED)
    healthy.write(300)
    cluster.run("backup", "now", exit_codes=(0, 1))
    healthy.wait_cold()
    equal(log.backup("local_start"), 0)

    def run_retention_during_listing(request: Request) -> None:
        if request.query.get("prefix") == log.prefix + "objects/":
            healthy.wake_cleanup()
            time.sleep(0.5)

    store.on_request = run_retention_during_listing
    cluster.run("log", "cut-backup", log.name, "--accept-data-loss")
    store.on_request = lambda _request: None
    log.wait_cold()
    log.check()


def abandoned_records(site: Site) -> None:
    """A rebuild does not fill a gap with records that a restore has left out."""
    store = Gcs(site.folder)
    cluster = Cluster(site, store, tier_interval="1h")
    source = KnownLog(cluster, "source").create(TIERED)
    source.write(100)
    moment, log = next_second(cluster), source.expect_as("rides")
    source.write(300)
    source.restore_as(log.name, "--until", moment)
    for _ in range(3):
        log.write(150)
        cluster.run("backup", "now")
    log.wait_cold()
    names = [name for name in cluster.objects(log.prefix + "objects/") if store.blobs[name].content]
    bases = {int(name.split("-")[-2]): name for name in names}
    store.remove(bases[100])
    store.remove(log.prefix + "manifests/")
    cluster.restart()
    cluster.run("log", "cut-backup", log.name, "--accept-data-loss")
    lines, lost_end = log.lines(0), min(base for base in bases if base > 100)
    equal_lines(kafka.kcat(cluster, log.name), lines[:100] + lines[lost_end:])
