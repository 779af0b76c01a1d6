"""The snapshot of a compacted log, while its replicas come and go."""

from scenario.checks import equal
from scenario.site import Site
from tiering.log import Log

from .cluster import connect, fails, rows, start

KEYS = "SELECT text(_key) FROM latest.stock"


def a_snapshot_lasts_as_long_as_its_leader(site: Site) -> None:
    cluster = start(site, 3)
    log = Log(cluster, "stock").create({"cleanup.policy": "compact"})

    def append(key: str) -> None:
        cluster.request("POST", f"{log.path}/records", {"key": key, "value": "1"})

    append("early")
    leader = log.leader()
    asked, follower = (node for node in cluster.running() if node.name != leader)
    connection = connect(asked)
    connection.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    equal(rows(connection, KEYS), [("early",)])

    cluster.kill(follower.name)
    append("late")
    equal(rows(connection, KEYS), [("early",)])
    cluster.start(follower.name)
    log.wait_in_sync()
    equal(rows(connection, KEYS), [("early",)])

    cluster.kill(leader)
    cluster.start(leader)
    log.wait_in_sync()
    fails("40001", "compaction may have removed", lambda: rows(connection, KEYS))
