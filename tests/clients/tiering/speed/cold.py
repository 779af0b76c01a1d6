"""The speed and the cost of records that are only in the bucket."""

import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from scenario.checks import equal, eventually
from scenario.cluster import Cluster
from scenario.log import TIERED, Log
from scenario.web import Request, Response, send, serve

from ..known_log import KnownLog
from ..servers import gcs
from ..servers.proxy import Proxy
from .run import Run, bench, report, report_ratio

MIB = 1 << 20
DELAY_S = 0.05
# With 1 MiB each, the plain requests have as many bytes in flight as the read-ahead of a node.
PARALLEL_GETS = 8
IDLE_S = 10


def filled_log(run: Run, cluster: Cluster, local_share: float) -> Log:
    local_bytes = int(run.log_bytes * local_share)
    sizes = {"segment.bytes": str(MIB), "local.retention.bytes": str(local_bytes)}
    log = Log(cluster, "cold").create({**TIERED, **sizes})
    bench("produce", log, f"--total-bytes={run.log_bytes}", "--batch-bytes=1000000", "--keys")
    cluster.run("backup", "now")
    log.wait_cold((local_bytes + 2 * MIB) // 1024)
    return log


def plain_gets(blobs: dict[str, gcs.Blob]) -> float:
    """Returns MB/s."""

    def respond(request: Request) -> Response:
        time.sleep(DELAY_S)
        return gcs.get(blobs[request.path[1:]], request.headers["range"])

    def fetch(name: str, start: int) -> int:
        headers = {"range": f"bytes={start}-{start + MIB - 1}"}
        return len(send(address, "GET", f"/{name}", headers=headers).body)

    parts = [(name, at) for name, blob in blobs.items() for at in range(0, len(blob.content), MIB)]
    address, began = serve(respond), time.monotonic()
    with ThreadPoolExecutor(PARALLEL_GETS) as pool:
        return sum(pool.map(lambda part: fetch(*part), parts)) / 1e6 / (time.monotonic() - began)


def sequential_read(run: Run) -> None:
    proxy = Proxy(run.site.folder)
    log = filled_log(run, Cluster(run.site, 1, proxy, tier_interval="5m").start(), 0.001)
    proxy.delay_s = DELAY_S
    cold, plain = [], []
    for side in run.alternate("node", "plain"):
        if side == "node":
            log.cluster.restart()
            log.wait_uploaded()
            cold.append(bench("consume", log)["megabytes_per_second"])
        else:
            plain.append(plain_gets(proxy.store.below(log.prefix + "objects/")))
    report_ratio(f"cold read beside {PARALLEL_GETS} parallel GETs, MB/s", cold, plain, ">= 0.5")


def get(run: Run) -> None:
    """The log is one object. The first lookup loads its index, and each key has another block."""
    proxy = Proxy(run.site.folder)
    cluster = Cluster(run.site, 1, proxy, tier_interval="5m").start()
    log = KnownLog(cluster, "keys").create({**TIERED, "segment.bytes": str(MIB)})
    log.write(24_000)
    cluster.run("backup", "now")
    log.wait_cold(2000)
    cluster.restart()

    def requests(key: str, value: str | None) -> int:
        before = proxy.count("GET", log.prefix)
        equal(log.value(key), value)
        return proxy.count("GET", log.prefix) - before

    counts = [requests(record.key, record.value) for record in log.records[:21_000:3000]]
    report("cold get, first after a start, requests", counts[:1])
    report("cold get, requests", counts[1:], "1")
    absent = sum(requests(f"absent-{number}", None) for number in range(100))
    report("cold get, requests for 100 absent keys", [absent], "0")


def loopback_bytes() -> int:
    return int(Path("/proc/net/dev").read_text().split("lo:")[1].split()[0])


def new_replica(run: Run) -> None:
    """The traffic is all that the nodes, the bucket and this script send meanwhile."""
    cluster = Cluster(run.site, 3, gcs.Gcs(run.site.folder), tier_interval="5m").start()
    log = filled_log(run, cluster, 0.05)
    [added] = cluster.add_pyramids(1)
    before = loopback_bytes()
    cluster.run("node", "replace", log.leader(), "--with", added)
    eventually(log.leader, lambda leader: leader == added, "the new leader")
    # This answer needs the keys of all objects.
    equal(log.value("absent"), None)
    keys = cluster.pyramids[added].metric("pyralog_tier_downloaded_bytes_total")
    traffic = loopback_bytes() - before
    # A clean stop writes the records that are only in the WAL to their segments.
    cluster.stop(added)
    for name, size, target in [
        ("traffic without keys", traffic - keys, "<= 0.1"),
        ("keys from the bucket", keys, ""),
        ("partition folder", log.disk_bytes(added), ""),
    ]:
        report_ratio(f"new copy, {name}, MB", [size / 1e6], [run.log_bytes / 1e6], target)


def idle(run: Run) -> None:
    """The time covers ten upload intervals, and no sweep."""
    proxy = Proxy(run.site.folder)
    cluster = Cluster(run.site, 3, proxy, tier_interval="1s").start()
    log = KnownLog(cluster, "idle").create(TIERED)
    log.write(400)
    log.wait_cold()
    time.sleep(2)
    proxy.calls.clear()
    time.sleep(IDLE_S)
    folders = Counter(call.name.removeprefix(cluster.prefix).split("/")[0] for call in proxy.calls)
    report(f"idle for {IDLE_S} intervals, requests of the partition", [folders.pop("logs", 0)], "0")
    for folder, count in sorted(folders.items()):
        report(f"idle for {IDLE_S} intervals, requests of three nodes for `{folder}`", [count])
