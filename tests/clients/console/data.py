"""Records and programs for the console to show."""

from collections.abc import Iterable
from typing import Any

from scenario.checks import TIMEOUT_S, equal
from scenario.cluster import Cluster
from scenario.log import Log
from transactions.clients import idempotent_producer

# 2030-01-01 in UTC.
START_MS = 1_893_456_000_000
PROGRAM = """
(defactor note [text] :durable true
  (receive [:keep new] -> (do (println new) (start-timer :end (minutes 60) :end) (reply 1) (recur new))))
(deftrigger watcher :on :events [record] nil)
"""


def append(log: Log, records: Iterable[dict[str, Any]]) -> None:
    producer = idempotent_producer(log.cluster.bootstrap())
    errors: list[object] = []
    for record in records:
        producer.produce(log.name, on_delivery=lambda error, _: errors.append(error), **record)
    equal(producer.flush(TIMEOUT_S), 0)
    equal([error for error in errors if error], [])


def deploy_notes(cluster: Cluster, comment: str = "") -> None:
    """The program needs the log `events`."""
    (file := cluster.folder / "notes.ba").write_text(f"; {comment}{PROGRAM}")
    cluster.run("batuta", "deploy", str(file))
