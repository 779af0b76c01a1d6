"""The checks of readers and transactions in `rolling_upgrade.py`."""

from scenario.checks import TIMEOUT_S, equal, eventually
from scenario.node import Node
from scenario.web import send

from .clients import read_all, repeat, transactional_producer

LOG = "orders"
PARTITIONS = 3
# The names have different coordinators.
NAMES = [f"name-{number}" for number in range(6)]


def prepare(pyramid: Node) -> None:
    pyramid.request("/v1/logs", {"name": LOG, "partitions": PARTITIONS})
    for partition in range(PARTITIONS):
        record = b'{"value": "plain", "partition": %d}' % partition
        equal(send(pyramid.http, "POST", f"/v1/logs/{LOG}/records", record).status, 200)


def sql(pyramid: Node, query: str) -> list[str]:
    """Expects status 503 while partitions return to a restarted node."""
    response = eventually(
        lambda: send(pyramid.http, "POST", "/v1/sql", query.encode(), {"accept": "text/csv"}),
        lambda one: one.status != 503,
        f"{query} on {pyramid.name}",
    )
    assert response.status == 200, response
    return response.body.decode().splitlines()[1:]


def check_readers(pyramids: list[Node], values: list[str]) -> None:
    """Each partition must have the `values`."""
    expected = sorted(values * PARTITIONS)
    for pyramid in pyramids:
        equal(sorted(sql(pyramid, f"SELECT _value FROM {LOG}")), expected)
        equal(sql(pyramid, f"SELECT count(*) FROM {LOG}"), [str(len(expected))])
        served = f"SELECT count(high) FROM sys.partitions WHERE log = '{LOG}'"
        eventually(lambda: sql(pyramid, served), [str(PARTITIONS)].__eq__, "sys.partitions")
        for table in sql(pyramid, "SELECT name FROM sys.tables"):
            sql(pyramid, f"SELECT * FROM sys.{table}")
        equal(sorted(one.value for one in read_all(pyramid.kafka, [LOG], PARTITIONS)), expected)


def check_upgraded_cluster(pyramids: list[Node]) -> None:
    for name, pyramid in zip(NAMES, pyramids * 2):
        producer = transactional_producer(pyramid.kafka, name)
        for value, end in [
            (name, producer.commit_transaction),
            ("aborted", producer.abort_transaction),
        ]:
            producer.begin_transaction()
            for partition in range(PARTITIONS):
                producer.produce(LOG, value, partition=partition)
            equal(producer.flush(TIMEOUT_S), 0)
            repeat(end)
    check_readers(pyramids, ["plain", *NAMES])
