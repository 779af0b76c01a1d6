"""The memory of a node while a consumer reads ten times `tier_memory` from the bucket."""

import os
import subprocess

from scenario.checks import TIMEOUT_S, equal
from scenario.cluster import Cluster
from scenario.log import TIERED, Log
from scenario.site import Site

from .. import kafka
from ..servers.gcs import Gcs

MIB = 1 << 20
TIER_MEMORY = 16 * MIB
VALUE_BYTES = MIB // 4
RECORDS = 11 * TIER_MEMORY // VALUE_BYTES


def stays_flat(site: Site) -> None:
    cluster = Cluster(site, 1, Gcs(site.folder), tier_memory=str(TIER_MEMORY)).start()
    log = Log(cluster, "large").create({**TIERED, "segment.bytes": str(4 * MIB)})
    values = (os.urandom(VALUE_BYTES // 2).hex() for _ in range(RECORDS))
    kafka.produce(cluster, log.name, (kafka.Record("key", value, 0) for value in values))
    log.wait_cold(TIER_MEMORY // VALUE_BYTES)
    cluster.restart()
    [node] = cluster.running()
    idle, heap, cache = node.memory_bytes(), [], []
    command = kafka.kcat_command(cluster, log.name, "-o", "0", "-u", "-f", "%o %S\n")
    # A short queue keeps the fetches close to the lines that are printed.
    command = ["timeout", str(2 * TIMEOUT_S), *command, "-Xqueued.max.messages.kbytes=16384"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as consumer:
        for offset, line in enumerate(consumer.stdout or []):
            equal(line, f"{offset} {VALUE_BYTES}\n")
            heap.append(node.memory_bytes())
            if offset % 32 == 0:
                cache.append(cluster.metric("cache_bytes"))
    equal(len(heap), RECORDS)
    early, peak = max(heap[: RECORDS // 3]), max(heap)
    print(
        f"memory: {idle / MIB:.0f} MiB idle, at most {early / MIB:.0f} MiB in the first third and "
        f"{peak / MIB:.0f} MiB in all; cache at most {max(cache) / MIB:.0f} MiB"
    )
    assert 0 < max(cache) <= TIER_MEMORY
    # Responses and the free lists of the allocator do not count towards `tier_memory`.
    assert peak - early < 2 * TIER_MEMORY
    assert peak - idle < 5 * TIER_MEMORY
