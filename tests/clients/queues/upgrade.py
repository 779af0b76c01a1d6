"""A queue that the earlier release has stored, and its workers during the upgrade."""

import json
from functools import partial
from typing import Any

from scenario.checks import equal, wait_until
from scenario.node import Node

GROUP = "/v1/groups/mailers"
HOUR_MS = 3_600_000


def count(pyramid: Node, field: str) -> int:
    return sum(one[field] for one in pyramid.request(GROUP)["share"]["partitions"])


def take(pyramid: Node, value: str) -> dict[str, Any]:
    def attempt() -> Any:
        response = pyramid.send("POST", f"{GROUP}/take", {"log": "mail", "wait_ms": 1_000})
        return json.loads(response.body).get("records")

    [job] = wait_until(attempt, f"the job {value}")
    equal(job["value"], value)
    return dict(job)


def end(pyramid: Node, action: str, value: str, **fields: int) -> bool:
    """Returns false if the lock has ended with its leader. Partitions return to a restarted node."""
    body = {"receipts": [take(pyramid, value)["receipt"]], **fields}
    response = json.loads(pyramid.send("POST", f"{GROUP}/{action}", body).body)
    if "error" not in response:
        return True
    assert response["error"]["code"] in ("lock-lost", "timeout", "unavailable"), response
    return action == "accept" and is_idle(pyramid)


def is_idle(pyramid: Node) -> bool:
    partitions = pyramid.request(GROUP)["share"]["partitions"]
    return all((one["waiting"], one["locked"]) == (0, 0) for one in partitions)


def prepare_queue(pyramid: Node) -> None:
    """The limit of the backoff is below the first backoff of later releases."""
    pyramid.request("/v1/logs", {"name": "mail", "partitions": 3})
    flags = ["--log=mail", "--lock=3s", "--dead-letters=mail.dead"]
    pyramid.run("group", "create", "mailers", "--share", *flags, "--set=pyralog.backoff.max.ms=200")
    for action, fields in ("accept", {}), ("reject", {}), ("release", {"delay_ms": HOUR_MS}):
        pyramid.request("/v1/logs/mail/records", {"value": action})
        assert end(pyramid, action, action, **fields)
    wait_until(lambda: count(pyramid, "dead") == 1, "the dead letter")


def check_queue(pyramids: list[Node]) -> None:
    """At each node, a job of each partition fails once and then succeeds. No other job comes."""
    for pyramid in pyramids:
        for partition in range(3):
            value = f"{pyramid.name} {partition}"
            pyramid.request("/v1/logs/mail/records", {"value": value, "partition": partition})
            end(pyramid, "release", value)
            wait_until(partial(end, pyramid, "accept", value), f"the end of {value}")
        equal([count(pyramid, field) for field in ("delayed", "dead", "dropped")], [1, 1, 0])


def check_upgraded_queue(pyramids: list[Node]) -> None:
    check_queue(pyramids)
    equal(pyramids[0].request(f"{GROUP}/retry", {}), {"retried": 1})
    take(pyramids[0], "reject")
