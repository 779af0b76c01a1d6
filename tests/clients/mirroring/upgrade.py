"""A mirror that the earlier release has created, and that copies during the upgrade."""

from pathlib import Path

from scenario.checks import eventually
from scenario.node import Node
from transactions.upgrade import sql


def describe_source(pyramid: Node, source: Node) -> None:
    folder = Path(pyramid.folder, "sources")
    folder.mkdir(exist_ok=True)
    (folder / "old.properties").write_text(f"bootstrap.servers={source.kafka}\n")
    pyramid.settings["mirror_sources_dir"] = str(folder)


def prepare_mirror(pyramid: Node, source: Node) -> None:
    source.request("/v1/logs", {"name": "visits", "partitions": 3})
    pyramid.run("mirror", "create", "old", "--logs=visits")
    check_mirror(pyramid, source)


def check_mirror(pyramid: Node, source: Node) -> None:
    """Each partition gets another record, and has the same records as its source."""
    for partition in range(3):
        source.request("/v1/logs/visits/records", {"value": pyramid.name, "partition": partition})
    query = "SELECT _partition, _offset, _value FROM visits ORDER BY 1, 2"
    pyramid.run("mirror", "status", "old", "--wait")
    eventually(lambda: sql(pyramid, query), sql(source, query).__eq__, "the mirrored records")


def check_upgraded_mirror(pyramid: Node, source: Node) -> None:
    check_mirror(pyramid, source)
    pyramid.run("mirror", "verify", "old")
    pyramid.run("mirror", "promote", "old")
    pyramid.request("/v1/logs/visits/records", {"value": "promoted"})
