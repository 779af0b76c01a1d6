"""Batches that librdkafka has compressed."""

import subprocess

from confluent_kafka import Producer
from scenario.checks import TIMEOUT_S, equal, equal_lines, eventually
from scenario.site import Site

from .clients import send
from .mirror import Mirror

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]


def all_codecs_arrive_from_the_mock(site: Site) -> None:
    owner = Producer({"test.mock.num.brokers": 3, "log_level": 0})
    brokers = owner.list_topics(timeout=TIMEOUT_S).brokers.values()
    mock = ",".join(f"{broker.host}:{broker.port}" for broker in brokers)
    for at, codec in enumerate(CODECS):
        send(mock, "orders", range(at * 200, at * 200 + 200), compression_type=codec)
    new = Mirror(site, mock).start()
    assert "does not tell the settings" in new.mirror("create")
    query = "SELECT sum(end_offset) FROM sys.mirrors WHERE state = 'current'"
    eventually(lambda: new.sql(query), lambda found: found == ["1000"], "all records")

    def read(bootstrap: str) -> list[str]:
        command = ["kcat", "-C", "-b", bootstrap, "-t", "orders", "-e", "-f", "%p %o %T %k %h %s\n"]
        return sorted(subprocess.check_output(command, text=True, timeout=TIMEOUT_S).splitlines())

    equal_lines(read(new.bootstrap()), read(mock))
    equal(new.mirror("verify").split()[-5:], ["1000", *"0000"])
