"""kafka-go, which hides no marker."""

import os
import subprocess
from collections.abc import Sequence
from pathlib import Path

from scenario.checks import TIMEOUT_S, equal, equal_lines, eventually
from scenario.cluster import STEADY, Cluster
from scenario.log import Log
from scenario.site import Site

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]


def client(log: Log, *words: str, lines: Sequence[str] = ()) -> list[str]:
    program = Path(os.environ["CARGO_TARGET_DIR"], "clients-go/client")
    command = [str(program), log.cluster.bootstrap(), log.name, *words]
    output = subprocess.check_output(command, input="\n".join(lines), text=True, timeout=TIMEOUT_S)
    return output.splitlines()


def it_reads_what_was_written(site: Site) -> None:
    cluster = Cluster(site, 3, **STEADY).start()
    check_codecs_and_commits(Log(cluster, "orders").create({}, partitions=3))
    check_compaction(Log(cluster, "prices").create({"segment.bytes": "1048576"}))


def check_codecs_and_commits(log: Log) -> None:
    written = []
    for codec in CODECS:
        lines = [f"{codec}-{at}:{'value' * at}" for at in range(12)]
        client(log, "write", codec, lines=lines)
        written += lines
    # The second member goes on from the commits of the first.
    read = client(log, "consume", "25") + client(log, "consume", "35")
    equal_lines(sorted(read), sorted(written))


def check_compaction(log: Log) -> None:
    client(log, "write", "none", lines=["once:1", *[f"often:{'x' * 600_000}"] * 12, "last:1"])
    log.alter({"cleanup.policy": "compact"})
    query = f"SELECT count(*) <= 5 FROM {log.name}"
    eventually(lambda: log.cluster.sql(query), ["true"].__eq__, "the compaction")
    keys = {line.partition(":")[0] for line in client(log, "read", "last")}
    equal(keys, {"once", "often", "last"})
