"""librdkafka gives up its search for the coordinator of a group, and the node must wake it."""

import socket
import struct
import threading
import time
from contextlib import suppress
from typing import BinaryIO

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from scenario.checks import TIMEOUT_S, equal, eventually
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.site import Site
from transactions.clients import LONG_TIMEOUT_MS, repeat, settings

from .connection import connect

HOST, LOG, LATE_GROUP = "127.0.0.1", "orders", "late-group"
FIND_COORDINATOR, COORDINATOR_NOT_AVAILABLE = 10, 15
# A node closes the connection after five seconds of silence.
BEFORE_CLOSE_S, AFTER_CLOSE_S = 3, 7


def read_frame(stream: BinaryIO) -> bytes:
    length = stream.read(4)
    return length + stream.read(struct.unpack(">i", length)[0])


class Proxy:
    """From the first search for `LATE_GROUP`, that group has no coordinator for `refusal_s`."""

    def __init__(self, node: str, refusal_s: float, cuts_connections: bool = False) -> None:
        self.refusal_s, self.cuts_connections = refusal_s, cuts_connections
        self.listener = socket.create_server((HOST, 0))
        self.port, self.node_port = self.listener.getsockname()[1], int(node.split(":")[1])
        self.clients: list[socket.socket] = []
        self.first_search: float | None = None
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            client, searches = self.listener.accept()[0], set[bytes]()
            node = socket.create_connection((HOST, self.node_port))
            self.clients.append(client)
            for forward in (self.forward_requests, self.forward_responses):
                threading.Thread(target=forward, args=[client, node, searches], daemon=True).start()

    def forward_requests(
        self, client: socket.socket, node: socket.socket, searches: set[bytes]
    ) -> None:
        with suppress(OSError, struct.error), client.makefile("rb") as stream:
            while request := read_frame(stream):
                if request[5] == FIND_COORDINATOR and LATE_GROUP.encode() in request:
                    searches.add(request[8:12])
                node.sendall(request)
        cut(node)

    def forward_responses(
        self, client: socket.socket, node: socket.socket, searches: set[bytes]
    ) -> None:
        real, own = (HOST.encode() + struct.pack(">i", it) for it in (self.node_port, self.port))
        with suppress(OSError, struct.error), node.makefile("rb") as stream:
            while response := bytearray(read_frame(stream).replace(real, own)):
                if bytes(response[4:8]) in searches and self.refuses():
                    # The length, the correlation id and the throttle time come before the error.
                    struct.pack_into(">h", response, 12, COORDINATOR_NOT_AVAILABLE)
                client.sendall(response)
        cut(client)

    def refuses(self) -> bool:
        if self.first_search is None:
            self.first_search = time.monotonic()
            if self.cuts_connections:
                cut(*self.clients)
        return time.monotonic() < self.first_search + self.refusal_s


def cut(*connections: socket.socket) -> None:
    for connection in connections:
        with suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)


def each_pipeline_goes_on(site: Site) -> None:
    cluster = Cluster(site).start()
    Log(cluster, LOG).create({})
    node, bystander = cluster.bootstrap(), connect(cluster)
    bystander.call("ApiVersions", 3, {"ClientSoftwareName": "librdkafka"})
    proxies = {
        "failover": Proxy(node, BEFORE_CLOSE_S),
        "long-failover": Proxy(node, AFTER_CLOSE_S),
        "outage": Proxy(node, BEFORE_CLOSE_S, cuts_connections=True),
        "slow": Proxy(node, 0),
    }
    ended: dict[str, list[KafkaError]] = {}

    def run(name: str) -> None:
        errors: list[KafkaError] = []
        own = {"transactional.id": name, "transaction.timeout.ms": LONG_TIMEOUT_MS}
        common = settings(f"{HOST}:{proxies[name].port}")
        producer = Producer({**common, **own, "error_cb": errors.append})
        repeat(producer.init_transactions)
        for group in ("first-group", LATE_GROUP):
            member = Consumer({**settings(node), "group.id": group}).consumer_group_metadata()
            producer.begin_transaction()
            producer.produce(LOG, name)
            equal(producer.flush(TIMEOUT_S), 0)
            producer.send_offsets_to_transaction([TopicPartition(LOG, 0, 1)], member, TIMEOUT_S)
            if (name, group) == ("slow", LATE_GROUP):
                time.sleep(AFTER_CLOSE_S)
            producer.commit_transaction(TIMEOUT_S)
        producer.poll(0)
        ended[name] = errors

    threads = [threading.Thread(target=run, args=[name], daemon=True) for name in proxies]
    for thread in threads:
        thread.start()
    eventually(lambda: proxies.keys() - set(ended), lambda hung: not hung, "the commits")
    for thread in threads:
        thread.join(TIMEOUT_S)
    equal(ended["slow"], [])
    equal(sorted(cluster.sql(f"SELECT _value FROM {LOG}")), sorted(2 * [*proxies]))
    # This connection is older than the transactions, so it must still be open.
    bystander.call("ApiVersions", 3, {})
