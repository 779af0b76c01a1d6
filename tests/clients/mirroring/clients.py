"""The Kafka clients of an application."""

from collections.abc import Iterable
from typing import Any

from confluent_kafka import Consumer, Producer
from scenario.checks import TIMEOUT_S, equal, eventually


def send(bootstrap: str, log: str, numbers: Iterable[int], **settings: Any) -> None:
    """Appends a record for each number once, also across failovers."""
    errors = []
    producer = Producer(
        {
            "bootstrap.servers": bootstrap,
            "log_level": 0,
            "enable.idempotence": True,
            "batch.size": 16_000,
            "on_delivery": lambda error, _message: errors.append(error),
            **{key.replace("_", "."): value for key, value in settings.items()},
        }
    )
    for number in numbers:
        while len(producer) > 10_000:
            producer.poll(0.1)
        producer.produce(log, f"{number:0100}", f"k{number}", headers={"n": str(number)})
    equal(producer.flush(TIMEOUT_S), 0)
    equal([error for error in errors if error], [])


class Member:
    """A consumer that commits each record that it has processed."""

    def __init__(self, bootstrap: str, log: str, group: str) -> None:
        settings = {"bootstrap.servers": bootstrap, "group.id": group, "log_level": 0}
        offsets = {"auto.offset.reset": "earliest", "enable.auto.commit": False}
        self.consumer = Consumer({**settings, **offsets})
        self.consumer.subscribe([log])

    def process(self, count: int) -> list[int]:
        numbers = []
        for _ in range(count):
            message = eventually(lambda: self.consumer.poll(0.1), lambda it: it, "a record")
            assert message and not message.error(), message
            numbers.append(int(message.value() or b""))
        self.consumer.commit(asynchronous=False)
        return numbers

    def close(self) -> None:
        self.consumer.close()
