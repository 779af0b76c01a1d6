"""A producer that keeps all partitions busy."""

from threading import Event, Thread

from confluent_kafka import KafkaError, Message, Producer
from scenario.checks import TIMEOUT_S, equal
from scenario.node import Node

from .group import LOG

WRITE_INTERVAL_S = 0.05


class Writer:
    """Creates the log, and writes to each partition until `finish`."""

    def __init__(self, nodes: list[Node], partitions: int) -> None:
        nodes[0].run("log", "create", LOG, f"--partitions={partitions}")
        servers = ",".join(node.kafka for node in nodes)
        settings = {"bootstrap.servers": servers, "log_level": 0, "reconnect.backoff.max.ms": 500}
        self.producer, self.is_finished = Producer(settings), Event()
        self.written: set[tuple[str, int | None]] = set()
        self.thread = Thread(target=self.write, args=[partitions], daemon=True)
        self.thread.start()

    def write(self, partitions: int) -> None:
        while not self.is_finished.wait(WRITE_INTERVAL_S):
            for partition in range(partitions):
                self.producer.produce(LOG, b"x", partition=partition, on_delivery=self.delivered)
            self.producer.poll(0)

    def delivered(self, error: KafkaError | None, message: Message) -> None:
        if error is None:
            self.written.add((f"{LOG}/{message.partition()}", message.offset()))

    def finish(self) -> set[tuple[str, int | None]]:
        """Returns the partitions and offsets of the acknowledged records."""
        self.is_finished.set()
        self.thread.join(TIMEOUT_S)
        equal(self.producer.flush(TIMEOUT_S), 0)
        assert self.written
        return self.written
