"""Leaders that are killed or paused in the middle of an upload, a commit or a sweep."""

import threading

from scenario.checks import eventually, note
from scenario.site import Site

from ..cluster import Cluster
from ..known_log import KnownLog
from ..log import TIERED
from ..servers.proxy import Call, Fault, Forward, Once, Proxy
from ..servers.web import Response

ROUND_RECORDS = 200
# The deletions come first, so that the records of all other steps stay until the last check.
STEPS = [
    ("DELETE", "objects/"),
    ("DELETE", "manifests/"),
    ("PUT", "objects/"),
    ("PUT", "manifests/"),
    ("LIST", "manifests/"),
]


def cold_log(site: Site, proxy: Proxy) -> KnownLog:
    log = KnownLog(Cluster(site, proxy, 3, tier_delete_delay="2s"), "rides").create(TIERED)
    for _ in range(2):
        log.write(ROUND_RECORDS)
        log.wait_cold()
    return log


def at_step(proxy: Proxy, verb: str, prefix: str, fault: Fault) -> Once:
    """Sweeps list the manifests too. The listing of a commit is the one that follows a PUT."""
    puts = proxy.count("PUT", prefix)

    def is_chosen(call: Call) -> bool:
        return call.matches(verb, prefix) and (verb != "LIST" or proxy.count("PUT", prefix) > puts)

    proxy.fault = once = Once(is_chosen, fault)
    return once


def check_bucket(log: KnownLog) -> None:
    """The restore shows that the bucket alone has all records."""
    log.wait_cold()
    log.wait_swept()
    log.check()
    log.restore_as("restored").check()


def kill_at_each_step(site: Site, after: bool) -> None:
    proxy = Proxy(site.folder)
    log = cold_log(site, proxy)

    def kill(call: Call, forward: Forward) -> None:
        log.cluster.kill(call.node)
        if after:
            forward()

    for verb, folder in STEPS:
        note(f"the step {verb} {folder}")
        once = at_step(proxy, verb, log.prefix + folder, kill)
        if (verb, folder) == ("DELETE", "objects/"):
            log.delete_before(ROUND_RECORDS + 10)
        log.write(ROUND_RECORDS)
        killed = once.wait_ended().node
        log.wait_uploaded()
        log.check_from(log.start)
        log.cluster.start(killed)
        log.wait_in_sync()
        log.wait_cold()
    check_bucket(log)


def paused_leader(site: Site) -> None:
    proxy = Proxy(site.folder)
    log = cold_log(site, proxy)
    for folder in ["manifests/", "objects/"]:
        pause_across_a_sweep(proxy, log, folder)
    log.write(ROUND_RECORDS)
    check_bucket(log)


def pause_across_a_sweep(proxy: Proxy, log: KnownLog, folder: str) -> None:
    """The PUT of the old leader arrives when the manifest with its number is already deleted."""
    cluster, release, statuses = log.cluster, threading.Event(), []

    def hold(call: Call, forward: Forward) -> Response:
        release.wait()
        response = forward()
        statuses.append(response.status)
        return response

    once = proxy.once("PUT", log.prefix + folder, hold)
    log.write(ROUND_RECORDS)
    held = once.wait_begun()
    cluster.pause(held.node)
    log.leader()
    log.wait_uploaded()
    log.write(ROUND_RECORDS)
    log.wait_uploaded()
    log.wait_swept()
    release.set()
    once.wait_ended()
    assert statuses == [200], f"the name {held.name} was not free"
    cluster.resume(held.node)
    log.wait_in_sync()
    eventually(proxy.names, lambda names: held.name not in names, f"the sweep of {held.name}")
    log.wait_cold()
    log.check()
