"""A connection for single requests."""

from scenario.cluster import Cluster
from security.wire import KafkaConnection


def connect(cluster: Cluster) -> KafkaConnection:
    host, port = cluster.running()[0].kafka.split(":")
    return KafkaConnection(host, None, int(port))
