"""Transactions of kafkajs, which repeats some requests wrongly and others never."""

import select
import subprocess

from scenario.checks import TIMEOUT_S, equal, eventually
from scenario.cluster import Cluster
from scenario.javascript import copy_script
from scenario.log import Log
from scenario.site import Site

LOG = "orders"


class Producer:
    """Its name is its client id, its transactional id and its group."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        command = [
            "node",
            "--no-warnings",
            str(cluster.folder / "steps.mjs"),
            cluster.bootstrap(),
            name,
            LOG,
        ]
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
    cluster = Cluster(site).start()
    Log(cluster, LOG).create({})
    copy_script(cluster.folder, "kafkajs/steps.mjs")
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
    Producer(cluster, "unnamed").run("begin")
    values = cluster.sql(f"SELECT _value FROM {LOG} ORDER BY _offset")
    equal(values, ["kafkajs-commit", "kafkajs-offsets", "next"])
