"""Faults that need an operator, and the remedies that the manual gives."""

import shutil

from scenario.checks import equal
from scenario.site import Site

from ..cluster import Cluster, error_of
from ..known_log import KnownLog
from ..log import BACKED_UP
from ..servers.gcs import Blob, Gcs
from .outages import check_local_work, check_recovery, cold_log


def check_verify_finds(log: KnownLog, name: str) -> None:
    output = log.cluster.run("backup", "verify", log.name, exit_codes=(1,))
    assert name.rpartition("/")[2] in output, output


def damaged_object(site: Site) -> None:
    store = Gcs(site.folder)
    cluster = Cluster(site, store)
    log = cold_log(cluster)
    name = cluster.objects(log.prefix + "objects/")[0]
    intact = store.blobs[name]
    flipped = bytearray(intact.content)
    flipped[len(flipped) // 2] ^= 1
    for content in [bytes(flipped), intact.content[:-5], intact.content[:100], None]:
        if content is None:
            store.remove(name)
        else:
            store.blobs[name] = Blob(content)
        cluster.restart()
        path = f"{log.path}/records?from=0&until_end=true"
        error = error_of(cluster.request("GET", path, accept="storage-corrupt"))
        assert name.rpartition("/")[2] in error.get("message", ""), error
        check_verify_finds(log, name)
        log.write(10)
        log.check_from(log.end - 10)
    store.blobs[name] = intact
    check_recovery(log)


def damaged_copy(site: Site) -> None:
    """The store copies a damaged object as it is."""
    store = Gcs(site.folder)
    cluster = Cluster(site, store)
    log = cold_log(cluster)
    restore = ("log", "restore", log.name, "--as")
    cluster.run(*restore, "intact")
    for name in cluster.objects(log.prefix + "objects/"):
        flipped = bytearray(store.blobs[name].content)
        flipped[len(flipped) // 2] ^= 1
        store.blobs[name] = Blob(bytes(flipped))
    output = cluster.run(*restore, "damaged", exit_codes=(1,))
    assert "restored damaged" in output, output
    cluster.run(*restore, "unchecked", "--no-verify")


def damaged_backup(site: Site) -> None:
    """A log that is not tiered can upload everything again."""
    store = Gcs(site.folder)
    cluster = Cluster(site, store)
    log = KnownLog(cluster, "rides").create(BACKED_UP)
    log.write(200)
    log.wait_uploaded()
    store.remove(name := cluster.objects(log.prefix + "objects/")[0])
    check_verify_finds(log, name)
    cluster.run("log", "cut-backup", log.name, "--accept-data-loss")
    cluster.run("backup", "now")
    log.verify()
    log.restore_as("restored").check()


def diverged(site: Site) -> None:
    """A Pyramid returns to an older data directory, and gives old offsets to new records."""
    cluster = Cluster(site, Gcs(site.folder))
    log = cold_log(cluster)
    [node] = cluster.running()
    node.stop()
    shutil.copytree(node.data, site.folder / "older")
    rolled_back = log.expect_as(log.name)
    cluster.start(node.name)
    log.write(200)
    log.wait_uploaded()
    node.stop()
    shutil.rmtree(node.data)
    shutil.move(site.folder / "older", node.data)
    cluster.start_restored(node.name)

    objects = cluster.objects(log.prefix)
    cluster.wait_for_error("tier-diverged")
    check_local_work(rolled_back)
    # The log is now longer than its backup, so only the epochs show the difference.
    cluster.restart()
    cluster.wait_for_error("tier-diverged")
    cluster.run("log", "cut-backup", log.name, exit_codes=(1, 2))
    equal(cluster.objects(log.prefix), objects)
    log.restore_as("saved").check()
    cluster.run("log", "cut-backup", log.name, "--accept-data-loss")
    check_recovery(rolled_back)


def reset(site: Site) -> None:
    """The bucket loses everything while the cluster runs."""
    store = Gcs(site.folder)
    cluster = Cluster(site, store)
    plain = KnownLog(cluster, "plain").create(BACKED_UP)
    plain.write(200)
    plain.wait_uploaded()
    log = cold_log(cluster)
    store.remove("")
    check_local_work(log)
    cluster.wait_for_error("tier-unsupported")
    log.start = log.backup("local_start")
    cluster.run("backup", "reset", exit_codes=(1, 2))
    cluster.run("backup", "reset", "--accept-data-loss")
    cluster.run("backup", "now")
    check_recovery(log)
    plain.restore_as("restored").check()
