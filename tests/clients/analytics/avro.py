"""Values of a real Avro serializer, whose schemas are stored as a registry stores them."""

import io
import json
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any

import fastavro
from scenario.checks import TIMEOUT_S, equal, eventually
from scenario.log import Log
from scenario.site import Site
from tiering.servers.folder import Folder
from transactions.clients import idempotent_producer

from .hostile import cap_memory
from .postgres import ROWS_FROM_FILES, connect, rows, start
from .storage import read_table


def record(name: str, **fields: object) -> dict[str, Any]:
    listed = [{"name": field, "type": kind} for field, kind in fields.items()]
    return {"type": "record", "name": name, "namespace": "shop", "fields": listed}


PLACE = record("Place", city="string", tags={"type": "map", "values": ["null", "double"]})
FIELDS = {
    "id": "long",
    "__deleted": ["null", "boolean"],
    "price": ["null", {"type": "bytes", "logicalType": "decimal", "precision": 22, "scale": 2}],
    "due": {"type": "int", "logicalType": "date"},
    "seen": {"type": "long", "logicalType": "timestamp-micros"},
    "state": {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]},
    "stops": {"type": "array", "items": "Place"},
}
ORDER = {
    "id": 2**62 + 1,
    "price": Decimal("-12345678901234567890.05"),
    "due": date(2100, 1, 1),
    "seen": datetime(1970, 1, 2, 3, 4, 5, 6, UTC),
    "state": "PAID",
    "stops": [{"city": 'Zü"rich', "tags": {"km": 1.5}}],
    "note": "new",
}


def framed(schema_id: int, schema: dict[str, Any]) -> bytes:
    named: dict[str, Any] = {}
    fastavro.parse_schema(PLACE, named)
    fastavro.schemaless_writer(data := io.BytesIO(), fastavro.parse_schema(schema, named), ORDER)
    return schema_id.to_bytes(5) + data.getvalue()


def values_are_read_with_their_schemas(site: Site) -> None:
    cluster = start(site, 1, Folder(site.folder))
    (node,), producer = cluster.running(), idempotent_producer(cluster.bootstrap())
    Log(cluster, "_schemas").create({"cleanup.policy": "compact"}, partitions=1)

    def append(log: str, values: list[bytes], key: str | None = None) -> None:
        for value in values:
            producer.produce(log, value, key)
        equal(producer.flush(TIMEOUT_S), 0)

    def register(subject: str, schema_id: int, schema: object) -> None:
        key = {"keytype": "SCHEMA", "subject": subject, "version": schema_id, "magic": 1}
        references = (
            [] if schema is PLACE else [{"name": "shop.Place", "subject": "place", "version": 1}]
        )
        value = {
            "subject": subject,
            "version": schema_id,
            "id": schema_id,
            "references": references,
        }
        append(
            "_schemas",
            [json.dumps({**value, "schema": json.dumps(schema)}).encode()],
            json.dumps(key),
        )

    first, second = record("Order", **FIELDS), record("Order", note="string", **FIELDS)
    register("place", 1, PLACE)
    register("orders-value", 2, first)
    assert "no subject" in cluster.try_run("log", "create", "orders", "--schema-from=orders").stderr
    flags = ["--partitions=1", "--schema-from=orders-value", "--set=pyralog.iceberg=true"]
    assert "__deleted has no column" in cluster.try_run("log", "create", "orders", *flags).stderr
    append("orders", [framed(3, second), *[framed(2, first)] * 5_000])

    connection = connect(node)
    query = "SELECT id, price, due, seen, state, stops -> 0 ->> 'city', count(*) FROM orders GROUP BY ALL"
    warnings: list[str | None] = []
    connection.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
    (location,) = cluster.sql("SELECT iceberg FROM sys.column_files")

    def wait_for_table(nulls: int) -> None:
        has_all = lambda it: it and (it.num_rows, it["id"].null_count) == (5_001, nulls)
        eventually(lambda: read_table(location), has_all, "the table")

    wait_for_table(nulls=1)
    equal(rows(connection, "SELECT count(id) FROM orders"), [(5_000,)])
    assert "id 3), and that schema is not in the log _schemas" in str(warnings), warnings
    register("orders-value", 3, second)
    expected = [(*list(ORDER.values())[:5], 'Zü"rich', 5_001)]
    equal(rows(connection, query), expected)
    notes = "SELECT _value ->> 'note', json_text(_value, 'note') FROM orders WHERE _offset < 2"
    equal(rows(connection, notes), [("new", "new"), (None, None)])
    wait_for_table(nulls=0)
    from_files = node.metric(ROWS_FROM_FILES)
    equal(rows(connection, query), expected)
    assert node.metric(ROWS_FROM_FILES) > from_files

    cap_memory(node)
    register("hostile", 4, record("Bomb", id={"type": "array", "items": "null"}))
    append("orders", [schema_id.to_bytes(5) + b"\xfe" * 8 + b"\x7f" for schema_id in (3, 4)])
    equal(rows(connection, "SELECT count(*) - count(id) FROM orders"), [(2,)])
    assert "2 records of orders could not be read" in str(warnings), warnings
