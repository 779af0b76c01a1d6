"""A secure cluster with a bucket, and the logs, program and user of its workload."""

from pathlib import Path

from scenario.secure import SecureCluster
from scenario.site import Site

USER = "shop"
PARTITIONS = 3
ACCOUNTS = 5
PROGRAM = """
(defactor account [count] :durable true
  (init [] 0)
  (receive
    [:pay value] -> (do (append-record :receipts {:value value}) (recur (+ count 1)))
    [:count] -> (reply count)))
(deftrigger cashier :on :payments [record]
  (send (actor :account (:key record)) [:pay (:value record)]))
(defn payments-of [name] (call (actor :account name) [:count]))
"""
# Beside a compiler, an unoptimised node can be silent for seconds.
PATIENT = {"raft_election_timeout_ms": "4000", "raft_heartbeat_interval_ms": "400"}
SEGMENTS = ["segment.bytes=65536", "segment.ms=20000"]
LOGS = {
    "events": ["remote.storage.enable=true", "local.retention.ms=10000"],
    "prices": ["cleanup.policy=compact", "delete.retention.ms=10000"],
    "orders": [],
    "payments": [],
    "receipts": [],
}


def open_shop(site: Site, retention_ms: int, **settings: str) -> SecureCluster:
    """`settings` are keys of `[pyramid]`."""
    cluster = SecureCluster(site, 3, tier_url=str(site.folder / "bucket"), **(PATIENT | settings))
    for node in cluster.pyramids.values():
        node.settings["sql_addr"] = f"{node.host}:5433"
    cluster.start()
    cluster.add_user(USER, "--produce --consume --log=* --group=* --transactional-id=*")
    cluster.run("quota", "set", USER, "--produce=1MB", "--consume=1MB")
    for log, own in LOGS.items():
        flags = [f"--set={one}" for one in [*SEGMENTS, f"retention.ms={retention_ms}", *own]]
        cluster.run("log", "create", log, f"--partitions={PARTITIONS}", "--schema=n BIGINT", *flags)
    cluster.run("counter", "create", "tickets")
    Path("till.ba").write_text(PROGRAM)
    cluster.run("grant", "Program:till", "--produce", "--consume", "--log=*")
    cluster.run("batuta", "deploy", "till.ba")
    return cluster
