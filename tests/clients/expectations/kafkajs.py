"""Transactions of kafkajs, which repeats some requests wrongly and others never."""

import os
import select
import shutil
import subprocess
from pathlib import Path

from nodes import TIMEOUT_S
from scenario.checks import equal, eventually
from scenario.site import Site
from tiering.cluster import Cluster
from tiering.log import Log

LOG = "orders"


class Producer:
    """Its name is its client id, its transactional id and its group."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        # Node looks for packages in the folders above a file.
        folder = cluster.folder / name
        folder.mkdir()
        packages = Path(os.environ["CARGO_TARGET_DIR"]) / "clients-node/node_modules"
        (folder / "node_modules").symlink_to(packages)
        script = shutil.copy(Path(__file__).parents[1] / "node/kafkajs/steps.mjs", folder)
        command = ["node", "--no-warnings", script, cluster.bootstrap(), name, LOG]
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1
        )

    def attempt(self, step: str) -> str:
        assert self.process.stdin and self.process.stdout
        print(step, file=self.process.stdin)
        assert select.select([self.process.stdout], [], [], TIMEOUT_S)[0], f"{step} has no result"
        return str(self.process.stdout.readline().strip())

    def refusals(self) -> int:
        """How often a coordinator has answered CONCURRENT_TRANSACTIONS."""
        return int(self.attempt("refusals"))

    def run(self, *steps: str) -> None:
        for step in steps:
            equal((step, self.attempt(step)), (step, "ok"))


def transactions_end_after_a_restart(site: Site) -> None:
    cluster = Cluster(site, None)
    Log(cluster, LOG).create({})
    names = ["kafkajs-commit", "kafkajs-abort", "kafkajs-offsets", "unnamed"]
    commits, aborts, with_offsets, unnamed = all_ = [Producer(cluster, name) for name in names]
    idle = Producer(cluster, "idle")
    idle.run("begin", "offsets 0", "commit")
    for name, producer in zip(names, all_):
        producer.run("begin", f"send {name}")
    cluster.restart()
    query = "SELECT count(*) FROM sys.transactions WHERE state = 'Ongoing'"
    eventually(lambda: cluster.sql(query), ["4"].__eq__, "the coordinators")

    commits.run("commit")
    aborts.run("abort", "begin", "send next", "commit")
    with_offsets.run("offsets 1", "commit")
    equal([one["committed"] for one in cluster.get("/v1/groups/kafkajs-offsets")["offsets"]], [1])
    idle.run("begin", "offsets 1", "commit")
    equal([producer.refusals() for producer in (aborts, idle)], [0, 0])
    # Another client could have sent this request late.
    equal(unnamed.attempt("commit"), "CONCURRENT_TRANSACTIONS")
    equal(unnamed.refusals(), 1)
    assert 'put "kafkajs" into its clientId' in cluster.running()[0].log.read_text()
    assert "give each `send` one fixed partition" in cluster.running()[0].log.read_text()
    unnamed.process.kill()
    shutil.rmtree(cluster.folder / "unnamed")
    Producer(cluster, "unnamed").run("begin")
    values = cluster.sql(f"SELECT _value FROM {LOG} ORDER BY _offset")
    equal(values, ["kafkajs-commit", "kafkajs-offsets", "next"])
