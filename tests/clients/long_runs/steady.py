"""All features are in use at a light load, while retention removes as much as arrives."""

import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

from scenario.checks import equal, eventually, note
from scenario.secure import SecureCluster
from scenario.site import Site
from transactions.background import repeating

from . import usage
from .http_load import WebClient
from .kafka_load import Member, Payer, Writer, visit
from .shop import PARTITIONS, open_shop

QUARTER_S = 900
SAMPLE_INTERVAL_S = 10
RETENTION_MS = 180_000
# With the defaults, these caches and histories would fill for days.
LIMITS = {
    "tier_interval": "10s",
    "tier_delete_delay": "2m",
    "tier_memory": "16MiB",
    "key_index_memory": "1MiB",
    "column_files_delay": "20s",
    "producer_id_expiration": "3m",
    "group_offsets_retention": "2m",
    "scrub_interval": "5m",
}


@contextmanager
def busy_shop(site: Site) -> Iterator[SecureCluster]:
    """A failed step fails the run only at its end, so that the load stays the same."""
    cluster = open_shop(site, RETENTION_MS, **LIMITS)
    writer, payer, web = Writer(cluster), Payer(cluster), WebClient(cluster)
    members = [Member(cluster, protocol) for protocol in ("classic", "consumer")]
    steps_by_pause_s: dict[float, list[Callable[[], object]]] = {
        1: [writer.step, *(member.step for member in members)],
        2: [payer.step, web.order, web.take_ticket, partial(web.look_up, writer)],
        10: [web.renew_token, web.count_payments, partial(visit, cluster)],
        15: [partial(web.query, writer), web.query_postgres, web.monitor],
    }
    failures: list[str] = []

    def attempt(step: Callable[[], object]) -> None:
        try:
            step()
        except Exception as error:
            note(traceback.format_exc())
            failures.append(repr(error))

    with ExitStack() as stack:
        for pause_s, steps in steps_by_pause_s.items():
            for step in steps:
                step()
            stack.enter_context(repeating(pause_s, *(partial(attempt, step) for step in steps)))
        for log, size in [("__groups", 262_144), ("__actors", 65_536)]:
            cluster.run("log", "alter", log, f"--set=segment.bytes={size}")
        yield cluster
    print(f"{writer.written * PARTITIONS} events, {payer.committed} commits, {web.orders} orders")
    print(f"repeated requests: {dict(web.repeated)}")
    equal(failures, [])
    for member in members:
        member.close_at(writer.written)
    eventually(web.count_payments, (payer.committed * PARTITIONS).__eq__, "each payment once")
    equal(sum(one["high"] for one in cluster.get("/v1/logs/orders")["partitions"]), web.orders)
    cluster.run("backup", "now")
    assert cluster.get("/v1/backup")["restore_point"]["time_ms"]


def all_features_work_together(site: Site) -> None:
    with busy_shop(site) as cluster:
        note(usage.summary(usage.sample(cluster)))


def sample_quarter(cluster: SecureCluster) -> list[usage.Sample]:
    samples, end = [], time.monotonic() + QUARTER_S
    while time.monotonic() < end:
        samples.append(usage.sample(cluster))
        if len(samples) % (60 // SAMPLE_INTERVAL_S) == 1:
            note(usage.summary(samples[-1]))
        time.sleep(SAMPLE_INTERVAL_S)
    return samples


def resources_stay_flat(site: Site) -> None:
    with busy_shop(site) as cluster:
        grown = usage.report_growth([sample_quarter(cluster) for _ in range(4)])
    assert not grown, f"growth in the second half: {grown}"
