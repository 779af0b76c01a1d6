"""Prints each figure with its median and all rounds. A ratio compares figures of one round."""

import argparse
import tempfile
from contextlib import ExitStack
from pathlib import Path

from chain_speed.run import Run
from scenario.cluster import Cluster
from scenario.site import Site

from . import latency, throughput


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--earlier", metavar="BINARY", help="a release without transactions")
    parser.add_argument("--rounds", type=int, default=5)
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, ExitStack() as clusters:

        def start(binary: str) -> str:
            # The producer without timers does not follow a leader that moves.
            cluster = Cluster(
                Site(binary, Path(folder)), 3, raft_election_timeout_ms="3000"
            ).start()
            clusters.callback(cluster.destroy)
            return cluster.running()[0].kafka

        run = Run(given.binary, Path(folder), range(given.rounds), seconds=0, other="")
        address = start(given.binary)
        latency.one_record(run, address)
        latency.many_partitions(run, address)
        throughput.periodic_commits(run, address)
        if given.earlier:
            # Both releases get a new cluster.
            clusters.close()
            throughput.without_transactions(run, start(given.binary), start(given.earlier))
        run.print()


if __name__ == "__main__":
    main()
