"""The checks of `run.py` against three Pyramids."""

import subprocess
import sys
from pathlib import Path

from scenario.cluster import STEADY, Cluster
from scenario.site import Site


def all_work_as_the_manual_says(site: Site) -> None:
    script = str(Path(__file__).parents[1] / "run.py")
    # A failover would duplicate records of a producer without idempotence.
    cluster = Cluster(site, 3, group_session_timeout="300s", **STEADY).start()
    command = [sys.executable, script, *(node.kafka for node in cluster.running())]
    subprocess.run(command, check=True)
