"""What uploads cost, and which records they leave out."""

from collections import Counter

from scenario.checks import equal, eventually
from scenario.site import Site

from ..cluster import Cluster
from ..known_log import KnownLog
from ..log import BACKED_UP, TIERED
from ..servers.proxy import Proxy, down, healthy

UPLOADS = 5


def an_upload_takes_three_requests(site: Site) -> None:
    cluster = Cluster(site, proxy := Proxy(site.folder))
    log = KnownLog(cluster, "rides").create(TIERED)
    log.write(200)
    log.wait_cold()
    first = len(proxy.calls)
    for _ in range(UPLOADS):
        log.write(1)
        log.wait_uploaded()
    verbs = Counter(call.verb for call in proxy.calls[first:] if call.name.startswith(log.prefix))
    equal(verbs, {"PUT": 2 * UPLOADS, "LIST": UPLOADS})


def a_log_stays_out_of_the_bucket(site: Site) -> None:
    cluster = Cluster(site, store := Proxy(site.folder))
    excluded = {**BACKED_UP, "remote.log.copy.disable": "true"}
    never, later = KnownLog(cluster, "never").create(excluded), KnownLog(cluster, "later")
    later.create(BACKED_UP).write(3)
    cluster.run("backup", "now")
    later.alter(excluded)
    eventually(lambda: cluster.run("actors"), lambda tree: "uploader" not in tree, "no uploader")
    for log in [never, later]:
        log.write(5)
    cluster.run("backup", "now")
    equal(cluster.objects(never.prefix), [])
    assert "never is not backed up: remote.log.copy.disable" in cluster.run("backup", "status")
    assert "not backed up" in cluster.run_once("log", "restore", "never", "--as=none").stderr
    assert "may lack" in cluster.run_once("log", "restore", "later", "--as=part").stderr
    equal(cluster.sql("SELECT count(*) FROM part"), ["3"])

    settings = ["--set=remote.log.copy.disable=true", "--set=pyralog.iceberg=true"]
    cluster.run("log", "create", "table", "--schema=city TEXT", *settings)
    equal(cluster.run("backup", "status").count("Iceberg table still goes"), 1)

    later.alter({"remote.log.copy.disable": "false"})
    cluster.run("backup", "now")
    cluster.destroy()
    new = Cluster(site, store)
    assert (
        "never has remote.log.copy.disable" in new.run_once("restore", "--from", cluster.id).stderr
    )
    equal([new.sql(f"SELECT count(*) FROM {name}") for name in ["never", "later"]], [["0"], ["8"]])


def a_deletion_counts_the_lost_records(site: Site) -> None:
    cluster = Cluster(site, proxy := Proxy(site.folder))
    log = KnownLog(cluster, "rides").create(BACKED_UP)
    log.write(4)
    cluster.run("backup", "now")
    proxy.fault = down
    log.write(3)
    deleted = cluster.run_once("log", "delete", "rides")
    assert not deleted.returncode and "lacks the last 3 of its" in deleted.stderr, deleted
    proxy.fault = healthy
    cluster.run("log", "restore", "rides")
    equal(cluster.sql("SELECT count(*) FROM rides"), ["4"])
