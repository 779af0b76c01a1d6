"""The forms in which a source stores its records."""

import subprocess

from confluent_kafka import Producer
from nodes import TIMEOUT_S
from scenario.checks import equal, equal_lines, eventually
from scenario.site import Site
from tiering import kafka

from .clients import send
from .mirror import Mirror
from .scripted_broker import (
    APPEND_TIME,
    CONTROL,
    GZIP,
    TIME_MS,
    TRANSACTIONAL,
    Batch,
    Partition,
    ScriptedBroker,
    lines,
)

MARKER = TRANSACTIONAL | CONTROL
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]


def only_committed_records_arrive(site: Site) -> None:
    partition = Partition(
        [
            Batch(range(0, 10), attributes=GZIP),
            Batch(range(10, 12), attributes=TRANSACTIONAL, producer=1),
            Batch(range(12, 14), attributes=TRANSACTIONAL, producer=2),
            Batch(range(14, 15), attributes=MARKER, producer=1),
            Batch(range(15, 16), attributes=TRANSACTIONAL, producer=1),
            Batch(range(16, 17), attributes=MARKER, producer=2),
            Batch(range(17, 18), attributes=MARKER, producer=1),
            Batch(range(30, 40), kept=[31, 37]),
            Batch(range(40, 42), kept=[]),
            Batch(range(42, 43), attributes=APPEND_TIME),
            Batch(range(43, 45), attributes=TRANSACTIONAL, producer=2),
        ],
        start=7,
        aborted=[(1, 10)],
        open_from=43,
    )
    far = 3 * 2**40
    late = Partition([Batch(range(far, far + 2))], start=far)
    broker = ScriptedBroker({"orders": [partition], "late": [late], "idle": [Partition(start=500)]})
    new = Mirror(site, broker.address)
    new.mirror("create", "--groups=")
    expected = [*lines([7, 8, 9, 12, 13, 15, 31, 37]), f"42 {TIME_MS} k42 v42"]
    new.wait_for_end("orders/0", 43)
    equal_lines(kafka.kcat(new, "orders"), expected)
    equal(new.sql("SELECT count(*), max(_offset) FROM orders"), ["9,42"])
    equal(new.run("get", "orders", "k37").strip(), "v37")
    equal(kafka.kcat(new, "orders", f"s@{TIME_MS + 20}")[0], *lines([31]))
    new.wait_for_end("late/0", far + 2)
    equal_lines(kafka.kcat(new, "late"), lines([far, far + 1]))
    starts = "SELECT log_start FROM sys.partitions WHERE log IN ('orders', 'idle') ORDER BY 1"
    eventually(lambda: new.sql(starts), lambda found: found == ["7", "500"], "the log starts")

    with broker.lock:
        partition.batches.append(Batch(range(45, 46), attributes=MARKER, producer=2))
        partition.aborted, partition.open_from = [(1, 10), (2, 43)], None
    new.wait_for_end("orders/0", 46)
    new.restart()
    with broker.lock:
        partition.batches.append(Batch(range(46, 47)))
    new.wait_for_end("orders/0", 47)
    equal_lines(kafka.kcat(new, "orders"), [*expected, *lines([46])])
    equal(new.mirror("verify", "--log=orders").split()[-6:], ["orders", "10", *"0000"])
    equal(broker.unknown_requests, [])


def a_single_node_remembers_gaps(site: Site) -> None:
    batches = [Batch(range(0, 2)), Batch(range(5, 7))]
    new = Mirror(site, ScriptedBroker({"orders": [Partition(batches)]}).address)
    new.mirror("create", "--groups=")
    new.wait_for_end("orders/0", 7)
    new.restart()
    equal(new.sql("SELECT count(*) FROM orders"), ["4"])


def all_codecs_arrive_from_the_mock(site: Site) -> None:
    owner = Producer({"test.mock.num.brokers": 3, "log_level": 0})
    brokers = owner.list_topics(timeout=TIMEOUT_S).brokers.values()
    mock = ",".join(f"{broker.host}:{broker.port}" for broker in brokers)
    for at, codec in enumerate(CODECS):
        send(mock, "orders", range(at * 200, at * 200 + 200), compression_type=codec)
    new = Mirror(site, mock)
    assert "does not tell the settings" in new.mirror("create")
    query = "SELECT sum(end_offset) FROM sys.mirrors WHERE state = 'current'"
    eventually(lambda: new.sql(query), lambda found: found == ["1000"], "all records")

    def read(bootstrap: str) -> list[str]:
        command = ["kcat", "-C", "-b", bootstrap, "-t", "orders", "-e", "-f", "%p %o %T %k %h %s\n"]
        return sorted(subprocess.check_output(command, text=True, timeout=TIMEOUT_S).splitlines())

    equal_lines(read(new.bootstrap()), read(mock))
    equal(new.mirror("verify").split()[-5:], ["1000", *"0000"])


def a_gap_takes_no_column_files(site: Site) -> None:
    far = 2**35
    broker = ScriptedBroker({"orders": [Partition([Batch(range(5)), Batch(range(far, far + 5))])]})
    new = Mirror(site, broker.address)
    new.mirror("create", "--groups=")
    new.wait_for_end("orders/0", far + 5)
    new.run("log", "alter", "orders", "--schema=id BIGINT")
    query = f"SELECT files FROM sys.column_files WHERE end_offset >= {far}"
    equal(eventually(lambda: new.sql(query), bool, "the files"), ["1"])
    equal(new.sql("SELECT count(*), max(_offset) FROM orders"), [f"10,{far + 4}"])
