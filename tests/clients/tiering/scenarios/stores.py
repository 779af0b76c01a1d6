"""Every kind of request, against one kind of store."""

import json
from collections.abc import Callable
from pathlib import Path

from scenario.checks import equal, eventually
from scenario.site import Site

from ..cluster import Cluster
from ..known_log import KnownLog
from ..log import SEGMENT_BYTES, TIERED
from ..servers.store import Store


def life_of_a_log(site: Site, start_store: Callable[[Path], Store]) -> None:
    cluster = Cluster(site, start_store(site.folder))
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
