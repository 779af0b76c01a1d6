"""The checks of `run.py` against three Pyramids."""

import subprocess
import sys
from pathlib import Path

from scenario.cluster import Cluster
from scenario.site import Site

RUN_TIMEOUT_S = 500
# The checks expect steady leaders: a failover duplicates records of a producer without idempotence.
# Six clients on two processors can silence a node for the default of 0.3 s. Kafka waits 9 s.
ELECTION_TIMEOUT_MS = "3000"


def all_work_as_the_manual_says(site: Site) -> None:
    script = str(Path(__file__).parents[1] / "run.py")
    cluster = Cluster(site, 3, raft_election_timeout_ms=ELECTION_TIMEOUT_MS).start()
    command = [sys.executable, script, *(node.kafka for node in cluster.running())]
    subprocess.run(command, check=True, timeout=RUN_TIMEOUT_S)
