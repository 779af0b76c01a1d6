"""A connection for single requests."""

from security.wire import KafkaConnection
from tiering.cluster import Cluster


def connect(cluster: Cluster) -> KafkaConnection:
    host, port = cluster.running()[0].kafka.split(":")
    return KafkaConnection(host, None, int(port))
