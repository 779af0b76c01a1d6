"""Each real client works through each of three Pyramids.

    any_node.py BINARY

A client knows one address. It writes to partitions on all nodes, and reads them as a
member of a group whose coordinator is another node. Then it commits its offsets.
"""

import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count

import confluent_kafka
import kafka
from confluent_kafka.admin import AdminClient
from nodes import TIMEOUT_S, three_pyramids
from run import HERE, TARGET

PARTITIONS = 6
RECORDS = 60


def poll_all(poll):
    values, deadline = [], time.monotonic() + TIMEOUT_S
    while len(values) < RECORDS and time.monotonic() < deadline:
        values += poll()
    return values


def librdkafka(address, log, group):
    producer = confluent_kafka.Producer({"bootstrap.servers": address, "enable.idempotence": True})
    for number in range(RECORDS):
        producer.produce(log, b"%d" % number, partition=number % PARTITIONS)
    producer.flush(TIMEOUT_S)
    settings = {"bootstrap.servers": address, "group.id": group, "auto.offset.reset": "earliest"}
    consumer = confluent_kafka.Consumer(settings)
    consumer.subscribe([log])
    values = poll_all(lambda: [message.value() for message in consumer.consume(RECORDS, 0.2)])
    consumer.close()
    return values


def kafka_python(address, log, group):
    producer = kafka.KafkaProducer(bootstrap_servers=address, acks="all")
    for number in range(RECORDS):
        producer.send(log, b"%d" % number, partition=number % PARTITIONS)
    producer.flush(TIMEOUT_S)
    producer.close()
    consumer = kafka.KafkaConsumer(
        log, bootstrap_servers=address, group_id=group, auto_offset_reset="earliest"
    )
    values = poll_all(lambda: [one.value for some in consumer.poll(200).values() for one in some])
    consumer.commit()
    consumer.close()
    return values


def kafkajs(address, log, group):
    script = TARGET / "clients-node/any_node.mjs"
    command = ["node", "--no-warnings", script, address, log, group, PARTITIONS, RECORDS]
    return subprocess.check_output(list(map(str, command)), timeout=TIMEOUT_S).split()


def group_elsewhere(pyramid, prefix):
    """The name of a group that another node coordinates."""
    admin = AdminClient({"bootstrap.servers": pyramid.kafka})
    for number in count():
        group = f"{prefix}-{number}"
        described = admin.describe_consumer_groups([group], request_timeout=TIMEOUT_S)
        if described[group].result().coordinator.id != pyramid.number():
            return group


def check(client, pyramid):
    log = f"{client.__name__}-{pyramid.number()}"
    pyramid.request("/v1/logs", {"name": log, "partitions": PARTITIONS, "replication_factor": 3})
    group = group_elsewhere(pyramid, log)
    values = client(pyramid.kafka, log, group)
    assert sorted(map(int, values)) == list(range(RECORDS)), f"{log}: {values}"
    offsets = pyramid.request(f"/v1/groups/{group}")["offsets"]
    assert sum(offset["committed"] for offset in offsets) == RECORDS, f"{log}: {offsets}"
    print(f"ok {client.__name__} through node {pyramid.number()}", flush=True)


def main():
    # Node looks for packages in the folders above a file.
    shutil.copy(HERE / "node/kafkajs/any_node.mjs", TARGET / "clients-node")
    with tempfile.TemporaryDirectory() as folder, three_pyramids(sys.argv[1], folder) as pyramids:
        with ThreadPoolExecutor(len(pyramids)) as pool:
            for client in [librdkafka, kafka_python, kafkajs]:
                list(pool.map(check, [client] * len(pyramids), pyramids))


if __name__ == "__main__":
    main()
