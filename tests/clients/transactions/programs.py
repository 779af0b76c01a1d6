"""Triggers and durable actors that read and write logs with transactions."""

import subprocess
import time

from nodes import TIMEOUT_S
from scenario.checks import equal_lines, eventually
from scenario.site import Site
from tiering import kafka
from tiering.cluster import Cluster

from .background import repeating
from .clients import idempotent_producer
from .known_log import KnownLog, Outcome, Writer, interleave

COPIER = """
(deftrigger copier :on :inputs [record]
  (append-record :outputs {:key "trigger" :value (:value record)}))
"""
RELAY = """
(defactor relay [n] :durable true
  (init [] 0)
  (receive [:copy value] -> (do (append-record :outputs {:key "actor" :value value}) (recur (+ n 1)))))
(deftrigger sender :on :inputs [record]
  (send (actor :relay "one") [:copy (:value record)]))
"""


def deploy(cluster: Cluster, source: str) -> None:
    file = cluster.folder / "copies.ba"
    file.write_text(source)
    cluster.run("batuta", "deploy", str(file))


def check_copies(inputs: KnownLog, key: str) -> None:
    """Also reads the outputs behind an open transaction."""

    def copies() -> list[str]:
        flags = ["-Xisolation.level=read_uncommitted", "-K "]
        command = kafka.kcat_command(inputs.cluster, "outputs", *flags)
        lines = subprocess.check_output(command, text=True, timeout=TIMEOUT_S).splitlines()
        return [line.partition(" ")[2] for line in lines if line.startswith(key)]

    expected = [one.value or "" for one in inputs.stable()]
    found = eventually(copies, lambda values: expected[-1] in values, f"the outputs of the {key}")
    equal_lines(found, expected)


def a_trigger_gets_each_committed_record(site: Site) -> None:
    cluster = Cluster(site, None, 3)
    inputs = KnownLog(cluster, "inputs").create({})
    KnownLog(cluster, "outputs").create({})
    first, second = Writer(inputs, "first"), Writer(inputs, "second")
    interleave(first, second)
    deploy(cluster, COPIER)
    check_copies(inputs, "trigger")
    for end, with_restart in [(first.commit, False), (first.abort, False), (first.commit, True)]:
        first.write("slow", "slow")
        second.write("delayed").commit()
        if with_restart:
            cluster.restart()
        # The trigger finds nothing to read during this time.
        time.sleep(2)
        check_copies(inputs, "trigger")
        first.write("slow")
        end()
        check_copies(inputs, "trigger")
    query = "SELECT sum(lag) FROM sys.triggers"
    eventually(lambda: cluster.sql(query), ["0"].__eq__, "no lag after the last marker")


def outputs_are_not_doubled(site: Site) -> None:
    """A new leader of a shard searches the target for outputs older than half the expiration.

    All Pyramids are killed, so the shards' leaders are among them, and no failover is earlier.
    """
    expiration_s = 4
    cluster = Cluster(site, None, 3, producer_id_expiration=f"{expiration_s}s")
    inputs, outputs = (KnownLog(cluster, name).create({}) for name in ("inputs", "outputs"))
    blocker = Writer(outputs, "blocker").write("open")
    deploy(cluster, COPIER + RELAY)
    for _ in range(3):
        producer, before = idempotent_producer(cluster.bootstrap()), outputs.partitions()[0]["high"]
        with repeating(
            0, lambda: inputs.append(producer, inputs.with_values("abc"), Outcome.COMMITTED)
        ):
            eventually(outputs.partitions, lambda all_: all_[0]["high"] > before + 20, "outputs")
        for name in cluster.pyramids:
            cluster.kill(name)
        time.sleep(expiration_s / 2)
        cluster.start(*cluster.pyramids)
        inputs.write("last")
        for key in ("trigger", "actor"):
            check_copies(inputs, key)
    outputs.wait_for_markers()
    blocker.write("open").commit()
    count = 2 * len(inputs.records) + len(outputs.records)
    eventually(lambda: len(outputs.read()), count.__eq__, f"{count} visible outputs")
