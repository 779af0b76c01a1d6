"""A share group as a worker over HTTP sees it, and the producers of its jobs."""

from collections.abc import Iterable
from typing import Any

from confluent_kafka import Producer
from scenario.checks import equal, eventually
from scenario.cluster import Cluster

Job = dict[str, Any]


def produce(cluster: Cluster, log: str, values: Iterable[object], **fields: Any) -> None:
    errors: list[object] = []
    producer = Producer({"bootstrap.servers": cluster.bootstrap(), "enable.idempotence": True})
    producer.list_topics(log, 30)
    for number, value in enumerate(values):
        producer.produce(
            log, str(value), on_delivery=lambda it, _: errors.extend([it] if it else []), **fields
        )
        if number % 50_000 == 49_999:
            producer.flush(60)
    equal((producer.flush(60), errors), (0, []))


def values(jobs: list[Job]) -> list[str]:
    return [job["value"] for job in jobs]


class Group:
    def __init__(self, cluster: Cluster, name: str = "g", log: str = "jobs") -> None:
        self.cluster, self.name, self.log, self.path = cluster, name, log, f"/v1/groups/{name}"

    def create(self, *flags: str) -> "Group":
        self.cluster.run("group", "create", self.name, "--share", *flags)
        return self

    def take(self, count: int = 100, wait_ms: int = 0) -> list[Job]:
        body = {"log": self.log, "max": count, "wait_ms": wait_ms}
        return list(self.cluster.request("POST", f"{self.path}/take", body)[0]["records"])

    def end(self, action: str, jobs: list[Job], **fields: object) -> Any:
        body = {"receipts": [job["receipt"] for job in jobs], **fields}
        return self.cluster.try_request("POST", f"{self.path}/{action}", body)[0]

    def work(self, count: int, action: str = "accept") -> list[Job]:
        """Ends this many jobs, and returns them."""
        jobs: list[Job] = []

        def step() -> int:
            taken = self.take(min(count - len(jobs), 2_000), 1_000)
            equal(self.end(action, taken), {"acknowledged": len(taken)})
            jobs.extend(taken)
            return len(jobs)

        while (before := len(jobs)) < count:
            eventually(step, lambda now: now > before, "a job")
        return jobs

    def counts(self, *names: str) -> list[int]:
        partitions = self.cluster.get(self.path)["share"]["partitions"]
        return [sum(one[name] for one in partitions if one["log"] == self.log) for name in names]

    def wait_for(self, **counts: int) -> None:
        eventually(lambda: self.counts(*counts), lambda it: it == [*counts.values()], str(counts))
