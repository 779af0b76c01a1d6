"""kafka-python 2.0, which Debian 12 has. It logs in with SaslHandshake 0, and hides no marker."""

import json
import os
import subprocess
import sys
from pathlib import Path

from kafka.record.default_records import DefaultRecordBatchBuilder
from scenario.checks import TIMEOUT_S, equal, eventually
from scenario.secure import PASSWORD, SecureCluster
from scenario.site import Site

from .clients import MECHANISMS
from .wire import KafkaConnection, error_codes, produce_fields

# It prints the keys up to the end of the log.
CONSUMER = """
import json, sys, kafka
assert kafka.__version__ == "2.0.2"
consumer = kafka.KafkaConsumer(auto_offset_reset="earliest", **json.load(sys.stdin))
consumer.assign([partition := kafka.TopicPartition("prices", 0)])
end = consumer.end_offsets([partition])[partition]
while consumer.position(partition) < end:
    for record in consumer.poll(100).get(partition, []):
        print(record.key.decode())
"""
# A fetch of one byte skips fewer empty batches than this.
SESSIONS = 1_100


def consume(cluster: SecureCluster, mechanism: str, password: str = PASSWORD) -> list[str] | str:
    """Returns the keys, or the error."""
    settings = {
        "bootstrap_servers": cluster.bootstrap(),
        "security_protocol": "SASL_SSL",
        "ssl_cafile": str(cluster.ca_file),
        "max_partition_fetch_bytes": 1,
        "sasl_mechanism": mechanism,
        "sasl_plain_username": "shop",
        "sasl_plain_password": password,
        "api_version_auto_timeout_ms": 1000 * (TIMEOUT_S if password == PASSWORD else 2),
    }
    ended = subprocess.run(
        [sys.executable, "-c", CONSUMER],
        input=json.dumps(settings),
        env={
            **os.environ,
            "PYTHONPATH": str(Path(os.environ["CARGO_TARGET_DIR"], "clients-older")),
        },
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
    )
    return ended.stderr if ended.returncode else ended.stdout.split()


def produce_in_sessions(cluster: SecureCluster) -> None:
    """Compaction keeps an empty batch for each session."""
    connection = KafkaConnection("10.0.0.1", cluster.tls()).login("shop")
    for _ in range(SESSIONS):
        producer = connection.call("InitProducerId", 0, {"transactionalId": None})["ProducerId"]
        batch = DefaultRecordBatchBuilder(2, 0, False, producer, 0, 0, 1 << 20)
        batch.append(0, None, b"often", b"old", [])
        fields = {**produce_fields("prices", b""), "Records": bytes(batch.build())}
        equal(error_codes(connection.call("Produce", 8, fields)), set())


def it_reads_only_written_records(site: Site) -> None:
    cluster = SecureCluster(site).start()
    cluster.add_user("shop", "--produce --consume --log prices")
    cluster.run("log", "create", "prices", "--set=segment.bytes=1048576")
    produce_in_sessions(cluster)
    lines = "once:1\n" + f"often:{'x' * 600_000}\n" * 12
    equal(
        cluster.kcat(
            cluster.kafka_settings("shop"), "-P", "-tprices", "-K:", stdin=lines
        ).returncode,
        0,
    )
    cluster.run("log", "alter", "prices", "--set=cleanup.policy=compact")
    eventually(
        lambda: cluster.sql("SELECT count(*) <= 4 FROM prices"), ["true"].__eq__, "the compaction"
    )
    for mechanism in MECHANISMS:
        keys = consume(cluster, mechanism)
        assert set(keys) == {"once", "often"}, keys
    assert "NoBrokersAvailable" in consume(cluster, "PLAIN", "wrong password")
