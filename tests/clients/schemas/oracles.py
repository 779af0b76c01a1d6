"""Compares Pyralog with the Python libraries of Avro and Protobuf, on generated input."""

import base64
import copy
import json
import random
from collections import Counter
from typing import Any

import avro.schema
from avro.compatibility import ReaderWriterCompatibilityChecker, SchemaCompatibilityType
from confluent_kafka import Producer
from google.protobuf.descriptor import FieldDescriptor
from scenario.checks import TIMEOUT_S, equal, note
from scenario.cluster import Cluster
from scenario.site import Site

from . import protos
from .registry import ask, register

PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
READERS_PER_WRITER = 10
SCALARS = "double float int32 int64 uint32 uint64 sint32 sint64 fixed32 fixed64 sfixed32 sfixed64 bool string bytes Kind".split()
TEXTS = ["", "a", 'é"\\\n\0😀']


def any_type(chance: random.Random, depth: int, in_union: bool = False) -> Any:
    name, kind = f"N{chance.getrandbits(48)}", chance.randrange(9 if depth else 5)
    if kind == 3:
        return {"type": "enum", "name": name, "symbols": chance.sample("ABCD", 2)}
    if kind == 4:
        return {"type": "fixed", "name": name, "size": chance.choice([1, 2])}
    if kind == 5 and not in_union:
        container, key = chance.choice([("array", "items"), ("map", "values")])
        return {"type": container, key: any_type(chance, depth - 1)}
    if kind == 6 and not in_union:
        branches = [any_type(chance, depth - 1, True) for _ in range(3)]
        return list({json.dumps(it): it for it in branches}.values())
    if kind > 6:
        fields = [{"name": it, "type": any_type(chance, depth - 1)} for it in "abc"]
        return {"type": "record", "name": name, "fields": fields}
    return chance.choice(PRIMITIVES)


def changed(chance: random.Random, schema: Any, in_union: bool = False) -> Any:
    """The schema with one change, somewhere within it."""
    schema, choice = copy.deepcopy(schema), chance.randrange(8)
    if isinstance(schema, list):
        schema.append(changed(chance, schema.pop(chance.randrange(len(schema))), True))
        schema = schema[choice == 0 :] + ["long"] * (choice == 1 or len(schema) == 1)
        return list({json.dumps(it): it for it in schema}.values())
    if choice == 0 and not in_union and schema != "null":
        return ["null", schema]
    if isinstance(schema, str):
        return chance.choice(PRIMITIVES)
    if choice == 1 and "name" in schema:
        schema |= {"name": schema["name"] + "x", "aliases": [schema["name"]] * chance.randrange(2)}
    elif "symbols" in schema:
        schema["symbols"] = chance.sample("ABCD", 3)
        schema.pop("default", None)
        schema |= {"default": schema["symbols"][0]} if choice < 4 else {}
    elif "size" in schema:
        schema["size"] = chance.choice([1, 2])
    elif "fields" not in schema:
        key = "items" if "items" in schema else "values"
        schema[key] = changed(chance, schema[key])
    elif choice == 2:
        default = chance.choice([{}, {"default": None}])
        schema["fields"][0] = {"name": "new", "type": ["null", "int"], **default}
    elif choice == 3:
        schema["fields"][1] |= {"name": "renamed", "aliases": chance.choice([[], ["b"]])}
    else:
        field = chance.choice(schema["fields"])
        field["type"] = changed(chance, field["type"])
    return schema


def has_wrong_default(schema: Any) -> bool:
    """Python's library accepts any default, but the specification demands one of the field's type."""
    if isinstance(schema, dict):
        has_null_default = schema.get("default", "") is None
        if has_null_default and "null" not in schema["type"]:
            return True
        schema = list(schema.values())
    return isinstance(schema, list) and any(map(has_wrong_default, schema))


def avro_agrees_with_python(pairs: int, site: Site) -> None:
    cluster, chance = Cluster(site).start(), random.Random(site.seed)
    verdicts: Counter[bool] = Counter()
    for number in range(pairs // READERS_PER_WRITER):
        writer = any_type(chance, 3)
        register(cluster, f"s{number}", json.dumps(writer))
        for _ in range(READERS_PER_WRITER):
            reader = changed(chance, writer)
            reader = changed(chance, reader) if chance.random() < 0.3 else reader
            own, written = (avro.schema.parse(json.dumps(it)) for it in (reader, writer))
            result = ReaderWriterCompatibilityChecker().get_compatibility(own, written)
            expected = result.compatibility is SchemaCompatibilityType.compatible
            path = f"/compatibility/subjects/s{number}/versions/1?verbose=true"
            found = ask(cluster, "POST", path, {"schema": json.dumps(reader)})
            if has_wrong_default(reader) and "default does not have its type" in str(found):
                note(f"a wrong default in pair {verdicts.total()}")
                expected = False
            assert found.get("is_compatible") == expected, (reader, writer, found, result.messages)
            verdicts[expected] += 1
    note(f"compatible and incompatible pairs: {verdicts}")
    assert min(verdicts[True], verdicts[False]) > pairs // 5


def all_types() -> str:
    shapes = [
        "{0} one_{1}",
        "optional {0} maybe_{1}",
        "repeated {0} many_{1}",
        "map<string, {0}> map_{1}",
    ]
    lines = [shape.format(kind, kind.lower()) for kind in [*SCALARS, "All"] for shape in shapes]
    fields = "".join(f"{line} = {number};\n" for number, line in enumerate(lines, 1))
    choice = "oneof choice { string left = 100; All right = 101; }"
    others = "map<sint64, bool> by_number = 102; repeated int32 loose = 103 [packed = false];"
    return f'syntax = "proto3"; enum Kind {{ A = 0; B = -1; }} message All {{ {fields} {choice} {others} }}'


def any_scalar(chance: random.Random, field: Any) -> object:
    bits = (
        32
        if field.cpp_type in (FieldDescriptor.CPPTYPE_INT32, FieldDescriptor.CPPTYPE_UINT32)
        else 64
    )
    choices: dict[int, list[Any]] = {
        FieldDescriptor.CPPTYPE_BOOL: [False, True],
        FieldDescriptor.CPPTYPE_ENUM: [0, -1, 7],
        FieldDescriptor.CPPTYPE_FLOAT: [0.0, -1.5, 2.0**20],
        FieldDescriptor.CPPTYPE_DOUBLE: [0.0, 1e300, chance.random()],
        FieldDescriptor.CPPTYPE_STRING: [it.encode() for it in TEXTS],
        FieldDescriptor.CPPTYPE_UINT32: [0, 300, 2**bits - 1],
        FieldDescriptor.CPPTYPE_UINT64: [0, 300, 2**bits - 1],
    }
    return chance.choice(
        choices.get(field.cpp_type, [0, -1, 2 ** (bits - 1) - 1, -(2 ** (bits - 1))])
    )


def is_map(field: Any) -> bool:
    return bool(field.message_type and field.message_type.GetOptions().map_entry)


def fill(chance: random.Random, message: Any, depth: int) -> None:
    for field in chance.choices(message.DESCRIPTOR.fields, k=12 * depth):
        held = getattr(message, field.name)
        if is_map(field):
            key_field, value_field = field.message_type.fields
            key = (
                chance.choice(TEXTS) if field.name != "by_number" else any_scalar(chance, key_field)
            )
            if value_field.message_type:
                fill(chance, held[key], depth - 1)
            else:
                held[key] = any_scalar(chance, value_field)
        elif field.message_type:
            fill(chance, held.add() if field.is_repeated else held, depth - 1)
        elif field.is_repeated:
            held.append(any_scalar(chance, field))
        else:
            setattr(message, field.name, any_scalar(chance, field))


def as_json(field: Any, value: Any) -> object:
    if field.message_type:
        return document(value)
    if field.enum_type:
        return {0: "A", -1: "B"}.get(value, value)
    return base64.b64encode(value).decode() if isinstance(value, bytes) else value


def document(message: Any) -> dict[str, object]:
    result: dict[str, object] = {}
    for field in message.DESCRIPTOR.fields:
        held = getattr(message, field.name)
        if is_map(field):
            result[field.name] = {
                str(key): as_json(field.message_type.fields[1], held[key]) for key in held
            }
        elif field.is_repeated:
            result[field.name] = [as_json(field, item) for item in held]
        else:
            is_absent = field.has_presence and not message.HasField(field.name)
            result[field.name] = None if is_absent else as_json(field, held)
    return result


def protobuf_agrees_with_python(site: Site) -> None:
    """Half of the values are two messages in a row, which a reader must merge."""
    cluster, chance = Cluster(site).start(), random.Random(site.seed)
    cluster.run("schema", "add", "t-value", str(protos.save(site.folder, "all.proto", all_types())))
    cluster.run("log", "create", "t", "--schema-from=t-value", "--partitions=1")
    [kind], expected = protos.classes(site.folder, "all.proto", "All"), []
    producer = Producer({"bootstrap.servers": cluster.bootstrap(), "enable.idempotence": True})
    for _ in range(300):
        parts = [kind() for _ in range(chance.choice([1, 2]))]
        for part in parts:
            fill(chance, part, 2)
        data = b"".join(part.SerializeToString() for part in parts)
        producer.produce("t", b"\0\0\0\0\1\0" + data)
        expected.append(document(kind.FromString(data)))
    equal(producer.flush(TIMEOUT_S), 0)
    decoded = cluster.run("consume", "t", "--decode", "--until-end").split("\n")[:-1]
    equal([json.loads(line) for line in decoded], expected)
    names = [
        name
        for name in expected[0]
        if name.startswith(("one_", "maybe_")) and not name.endswith(("_all", "_kind"))
    ]
    rows = cluster.run(
        "sql", "-ondjson", f"SELECT {', '.join(names)} FROM t ORDER BY _offset"
    ).split("\n")[:-1]
    for row, whole in zip(rows, expected, strict=True):
        found = {
            name: int(it) if name.endswith("64") and it is not None else it
            for name, it in json.loads(row).items()
        }
        equal([found.get(name) for name in names], [whole[name] for name in names])
