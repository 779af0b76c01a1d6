"""The serializers of confluent-kafka and of KafkaJS, in all three formats."""

import json
import os
import subprocess
from pathlib import Path
from typing import Any

from confluent_kafka import Producer
from confluent_kafka.schema_registry import (
    SchemaRegistryClient,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from scenario.checks import TIMEOUT_S, equal, eventually
from scenario.cluster import STEADY, Cluster
from scenario.javascript import copy_script
from scenario.site import Site

from . import protos
from .registry import url, write

ORDER = {"customer": "Zoë", "total": 7}
FIELDS = [{"name": "customer", "type": "string"}, {"name": "total", "type": "long"}]
PROPERTIES = {"total": {"type": "integer"}, "customer": {"type": "string"}}
SCHEMAS = {
    "avro": json.dumps({"type": "record", "name": "Order", "namespace": "shop", "fields": FIELDS}),
    "json": json.dumps({"title": "Order", "type": "object", "properties": PROPERTIES}),
    "protobuf": 'syntax = "proto3"; message Order { string customer = 1; int32 total = 2; }',
}


def context(log: str) -> SerializationContext:
    return SerializationContext(log, MessageField.VALUE, [])


class Formats:
    """A serializer and a deserializer for each format. Each has a client of its own."""

    def __init__(self, folder: Path, registry: dict[str, str]) -> None:
        self.registry = registry
        protos.save(folder, "plain.proto", SCHEMAS["protobuf"])
        [self.message] = protos.classes(folder, "plain.proto", "Order")

    def encode(self, log: str, place: SerializationContext, **settings: object) -> bytes:
        client = SchemaRegistryClient(self.registry)
        if log == "protobuf":
            value = ProtobufSerializer(self.message, client, settings)(self.message(**ORDER), place)
        elif log == "avro":
            value = AvroSerializer(client, SCHEMAS[log], conf=settings)(ORDER, place)
        else:
            value = JSONSerializer(SCHEMAS[log], client, conf=settings)(ORDER, place)
        assert value
        return bytes(value)

    def decode(self, log: str, value: bytes, place: SerializationContext) -> object:
        client = SchemaRegistryClient(self.registry)
        if log == "protobuf":
            order: Any = ProtobufDeserializer(self.message, None, client)(value, place)
            return {"customer": order.customer, "total": order.total}
        if log == "avro":
            return AvroDeserializer(client)(value, place)
        return JSONDeserializer(None, schema_registry_client=client)(value, place)


def javascript(folder: Path, task: dict[str, object], **variables: str) -> Any:
    script = copy_script(folder, "kafkajs/schemas.mjs")
    command = ["node", str(script), json.dumps({"schemas": SCHEMAS, "order": ORDER, **task})]
    environment = {**os.environ, **variables}
    return json.loads(subprocess.check_output(command, env=environment, timeout=TIMEOUT_S))


def all_formats_reach_sql(site: Site) -> None:
    cluster = Cluster(site, 3, **STEADY).start()
    formats = Formats(site.folder, {"url": url(cluster)})
    in_header = {"schema.id.serializer": header_schema_id_serializer}
    for log in SCHEMAS:
        places = [context(log), context(log)]
        values = [formats.encode(log, places[0]), formats.encode(log, places[1], **in_header)]
        cluster.run("log", "create", log, f"--schema-from={log}-value", "--partitions=1")
        for value, place in zip(values, places):
            equal(formats.decode(log, value, place), ORDER)
            equal(write(cluster, log, value, headers=place.headers), [])
        equal(cluster.sql(f'SELECT customer, sum(total) FROM "{log}" GROUP BY 1'), ["Zoë,14"])
        lines = cluster.run("consume", log, "--decode", "--until-end").splitlines()
        equal([json.loads(line) for line in lines], [ORDER] * 2)

    order, refund = protos.order_classes(site.folder)
    client = SchemaRegistryClient({"url": url(cluster)})
    full = order(customer="a", total=2**64 - 1, state=1, at={"seconds": 86_400}, lines={"tea": 2})
    full.place.city = "Oslo"
    messages = [full, order(), refund(customer="r")]
    values = [ProtobufSerializer(type(it), client)(it, context("orders")) or b"" for it in messages]
    added = cluster.run("schema", "add", "orders-value", str(site.folder / "order.proto"))
    assert "orders-value: version 1," in added, added
    cluster.run("log", "create", "orders", "--schema-from=orders-value", "--partitions=1")
    write(cluster, "orders", *values, values[0][:-1])
    query = "SELECT customer, total, state, at, place ->> 'city', lines ->> 'tea', note IS NULL FROM orders ORDER BY _offset"
    rows = ["a,18446744073709551615,PAID,1970-01-02T00:00:00Z,Oslo,2,true", '"",0,NEW,,,,true']
    equal(cluster.sql(query), [*rows, "r,,,,,,true", ",,,,,,true"])
    ended = cluster.try_run(
        "consume", "orders", "--decode", "--from=3", "--partition=0", "-ojson", "--until-end"
    )
    assert "offset 3 of partition 0 is not decoded" in ended.stderr, ended

    bare = ["--schema-from=orders-value", "--set=pyralog.schema.message=Refund"]
    schema_id = int.from_bytes(values[0][1:5])
    cluster.run("log", "create", "bare", *bare, f"--set=pyralog.schema.id={schema_id}")
    write(cluster, "bare", refund(customer="b").SerializeToString())
    equal(cluster.sql("SELECT customer FROM bare"), ["b"])
    check_column_files(cluster, values[0])


def check_column_files(cluster: Cluster, value: bytes) -> None:
    """A file is built again when a later version renames one of its columns."""
    cluster.restart(column_files_delay="100ms")
    cluster.run("log", "create", "named", "--schema=customer TEXT, buyer TEXT", "--partitions=1")
    producer = Producer({"bootstrap.servers": cluster.bootstrap()})
    for _ in range(5_000):
        producer.produce("named", value)
    equal(producer.flush(TIMEOUT_S), 0)
    query = "SELECT files FROM sys.column_files WHERE log = 'named' AND end_offset = 5000"
    eventually(lambda: cluster.sql(query), bool, "the column file")
    counts = "SELECT count(customer), count(buyer) FROM named"
    equal(cluster.sql(counts), ["5000,0"])
    renamed = protos.ORDER.replace("string customer = 1;\n", "string buyer = 1;\n")
    file = protos.save(cluster.folder.parent, "order.proto", renamed)
    cluster.run("schema", "add", "orders-value", str(file))
    eventually(lambda: cluster.sql(counts), lambda it: it == ["5000,5000"], "the new name")


def two_languages_read_each_other(site: Site) -> None:
    cluster = Cluster(site).start()
    formats = Formats(site.folder, {"url": url(cluster)})
    of_python = {log: formats.encode(log, context(log)).hex() for log in SCHEMAS}
    result = javascript(site.folder, {"host": url(cluster), "values": of_python})
    equal(result["decoded"], dict.fromkeys(SCHEMAS, ORDER))
    for log, value in result["encoded"].items():
        equal(value[:10], of_python[log][:10])
        cluster.run("log", "create", log, f"--schema-from={log}-value")
        write(cluster, log, bytes.fromhex(value))
        equal(cluster.sql(f'SELECT customer, total FROM "{log}"'), ["Zoë,7"])
    # Python cannot read the Protobuf values of KafkaJS, which lack the indexes of their message.
    for log in ["avro", "json"]:
        equal(formats.decode(log, bytes.fromhex(result["encoded"][log]), context(log)), ORDER)
