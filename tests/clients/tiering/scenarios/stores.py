"""Every kind of request, against one kind of store."""

import json

from scenario.checks import equal, eventually
from scenario.cluster import Cluster
from scenario.log import SEGMENT_BYTES, TIERED
from scenario.site import Site
from scenario.store import Store

from ..known_log import KnownLog
from ..servers.azure import Azure
from ..servers.folder import Folder
from ..servers.gcs import Gcs
from ..servers.s3 import S3


def life_in_s3(site: Site) -> None:
    life_of_a_log(site, S3(site.folder))


def life_in_azure(site: Site) -> None:
    life_of_a_log(site, Azure(site.folder))


def life_in_gcs(site: Site) -> None:
    life_of_a_log(site, Gcs(site.folder))


def life_in_a_folder(site: Site) -> None:
    life_of_a_log(site, Folder(site.folder))


def life_of_a_log(site: Site, store: Store) -> None:
    cluster = Cluster(site, 1, store).start()
    log = KnownLog(cluster, "rides").create({**TIERED, "local.retention.ms": "1000"})
    for count in [300, 1500]:
        log.write(count)
        cluster.run("backup", "now")
        equal(log.backup("uploaded_end"), log.end)
    log.wait_cold(local_records_max=0)
    eventually(log.disk_bytes, lambda size: size < 2 * SEGMENT_BYTES, "the removal of the files")
    assert cluster.metric("uploaded_bytes_total") >= log.backup("bytes") > 0
    cluster.restart()
    log.check()
    assert cluster.metric("downloaded_bytes_total") > 0
    log.verify()

    with_ids, deleted_prefix = log.read(), log.prefix.removesuffix("0/")
    log.delete()
    cluster.run("log", "restore", log.name)
    restored = log.expect_as(log.name)
    equal(restored.read(), with_ids)
    [listed] = json.loads(cluster.run("backup", "list", "-o", "json"))["clusters"]
    equal((listed["cluster"], listed["here"], listed["error"]), (cluster.id, True, None))

    restored.write(100)
    restored.wait_uploaded()
    objects = set(cluster.objects(restored.prefix + "objects/"))
    restored.delete_before(310)
    assert cluster.objects(deleted_prefix + "0/objects/"), "objects are gone before the delay"
    cluster.restart(tier_delete_delay="1s")
    restored.wait_swept()
    assert objects - set(cluster.objects(restored.prefix)), "the deleted records have stayed"
    eventually(lambda: cluster.objects(deleted_prefix), lambda left: not left, "the end of the log")
    restored.check()
