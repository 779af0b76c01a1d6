"""The bucket has only the first steps of an upload or of a restore point."""

import json
from threading import Event

from nodes import TIMEOUT_S
from scenario.checks import equal, eventually
from scenario.site import Site

from ..cluster import Cluster
from ..known_log import KnownLog
from ..log import BACKED_UP, Log
from ..servers.gcs import Gcs, error
from ..servers.proxy import Call, Forward, Proxy, healthy
from ..servers.web import Response, send
from .outages import check_local_work, check_recovery, cold_log
from .partial_backups import take_point


def refuse_writes_below(proxy: Proxy, prefix: str) -> None:
    def refuse(call: Call, forward: Forward) -> Response:
        return error(400, "RequestTimeout") if call.matches("PUT", prefix) else forward()

    proxy.fault = refuse


def wait_for_calls(proxy: Proxy, verb: str, prefix: str, count: int) -> None:
    wanted = proxy.count(verb, prefix) + count
    eventually(lambda: proxy.count(verb, prefix), lambda now: now >= wanted, f"{verb} {prefix}")


def records_stay_until_a_manifest_names_them(site: Site) -> None:
    log = cold_log(Cluster(site, proxy := Proxy(site.folder)))
    refuse_writes_below(proxy, manifests := log.prefix + "manifests/")
    uploaded = log.end
    log.write(400)
    wait_for_calls(proxy, "PUT", manifests, 1)
    equal(log.backup("uploaded_end"), uploaded)
    release = Event()

    def hold(call: Call, forward: Forward) -> Response:
        release.wait(TIMEOUT_S)
        return forward()

    proxy.once("PUT", manifests, hold).wait_begun()
    check_local_work(log)
    assert log.backup("local_start") <= uploaded, "records without a manifest have left the disk"
    release.set()
    check_recovery(log)


def the_last_whole_point_is_kept_and_restored(site: Site) -> None:
    """No further point counts without its catalog, and sweeps keep what the last one needs."""

    def append_once(cluster: Cluster) -> None:
        line, key = json.dumps({"value": "once"}).encode(), {"Idempotency-Key": "1"}
        path = "/v1/logs/keyed/records?partitions=1"
        eventually(
            lambda: send(cluster.running()[0].http, "POST", path, line, key).status,
            lambda status: status == 200,
            "the append",
        )

    old = Cluster(site, proxy := Proxy(site.folder), tier_delete_delay="1s")
    log = KnownLog(old, "rides").create(BACKED_UP)
    Log(old, "keyed").create(BACKED_UP)
    append_once(old)
    log.write(10)
    take_point(old)
    refuse_writes_below(proxy, old.prefix + "catalogs/")
    # A point needs a new catalog only after a change.
    old.run("counter", "create", "tickets")
    for _ in range(3):
        log.write(10)
        log.wait_uploaded()
        wait_for_calls(proxy, "LIST", log.prefix + "manifests/", 1)
    wait_for_calls(proxy, "LIST", log.prefix + "manifests/", 1)
    old.destroy()
    proxy.fault = healthy
    new = Cluster(site, proxy)
    new.run("restore", "--from", old.id)
    equal(new.sql("SELECT count(*) FROM rides"), ["10"])
    append_once(new)
    equal(new.sql("SELECT count(*) FROM keyed"), ["1"])


def a_point_without_its_manifest_is_refused(site: Site) -> None:
    old = Cluster(site, store := Gcs(site.folder), tier_interval="1h")
    log = KnownLog(old, "rides").create(BACKED_UP)
    for _ in range(2):
        log.write(10)
        take_point(old)
    manifest = old.objects(log.prefix + "manifests/")[-1]
    old.destroy()
    store.remove(manifest)
    restore = Cluster(site, store).run_once("restore", "--from", old.id)
    assert restore.returncode and "manifest" in restore.stdout + restore.stderr, restore
