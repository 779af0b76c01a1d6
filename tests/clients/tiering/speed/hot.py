"""Writes and reads of local records, beside a node without a bucket."""

from collections import defaultdict
from dataclasses import replace

from scenario.checks import eventually
from scenario.cluster import Cluster
from scenario.log import Log, folder_bytes
from scenario.web import Request, Response

from ..servers.gcs import Gcs
from ..servers.proxy import Proxy, down, healthy
from .run import Run, bench, report, report_ratio

# The load generator repeats one batch. So single records compress well, and large batches do not.
LOADS = {
    "64 producers": ["--batch-bytes=1024", "--in-flight=1", "--connections=64"],
    "batches": ["--batch-bytes=1000000", "--in-flight=4"],
}
Figures = defaultdict[Cluster, list[float]]


class DiscardingGcs(Gcs):
    """Receives the records and does not keep them, because they are gigabytes."""

    def respond(self, request: Request) -> Response:
        return super().respond(
            replace(request, body=b"") if "/objects/" in request.path else request
        )


def uploading(run: Run) -> None:
    """The server of the bucket uses the same processors as the node."""
    plain = Cluster(run.site).start()
    backed_up = Cluster(run.site, 1, DiscardingGcs(run.site.folder), tier_interval="500ms").start()
    for load, flags in LOADS.items():
        rates: Figures = defaultdict(list)
        p99_ms: Figures = defaultdict(list)
        shares, sent = [], []
        for cluster in run.alternate(plain, backed_up):
            log = Log(cluster, "load").create({})
            before = backed_up.metric("uploaded_bytes_total")
            result = bench("produce", log, f"--seconds={run.seconds}", *flags)
            rates[cluster].append(result["megabytes_per_second"])
            p99_ms[cluster].append(result["latency_ms"]["p99"])
            if cluster is backed_up:
                sent.append((cluster.metric("uploaded_bytes_total") - before) / 1e6 / run.seconds)
                shares.append(log.backup("uploaded_end") / log.backup("end"))
            discard(log)
        report_ratio(f"uploading, {load}, MB/s", rates[backed_up], rates[plain], ">= 0.85")
        report_ratio(f"uploading, {load}, p99 ms", p99_ms[backed_up], p99_ms[plain], "<= 1.25")
        report(f"uploading, {load}, compressed MB/s to the bucket", sent)
        report(f"uploading, {load}, share in a manifest when the load ends", shares)


def dead_bucket(run: Run) -> None:
    proxy = Proxy(run.site.folder)
    plain, cut_off = (
        Cluster(run.site).start(),
        Cluster(run.site, 1, proxy, tier_interval="500ms").start(),
    )
    writes: Figures = defaultdict(list)
    reads: Figures = defaultdict(list)
    for cluster in run.alternate(plain, cut_off):
        proxy.fault = healthy
        log = Log(cluster, "load").create(
            {"remote.storage.enable": str(cluster is cut_off).lower()}
        )
        if cluster is cut_off:
            cluster.run("backup", "now")
            proxy.fault = down
        result = bench("produce", log, f"--seconds={run.seconds}", *LOADS["batches"])
        writes[cluster].append(result["megabytes_per_second"])
        reads[cluster].append(bench("consume", log)["megabytes_per_second"])
        discard(log)
    report_ratio("dead bucket, produce, MB/s", writes[cut_off], writes[plain], ">= 0.95")
    report_ratio("dead bucket, hot fetch, MB/s", reads[cut_off], reads[plain], ">= 0.95")


def discard(log: Log) -> None:
    """Waits for the removal of the files, which would slow down the next round."""
    log.delete()
    logs = log.cluster.running()[0].data / "pyramid/logs"
    eventually(lambda: folder_bytes(logs), lambda size: size < 1e6, "the removal of a log")
