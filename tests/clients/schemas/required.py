"""`pyralog.schema.required`."""

import json

from confluent_kafka import KafkaError
from scenario.checks import equal, eventually
from scenario.site import Site
from tiering.cluster import Cluster
from tiering.log import Log

from .registry import framed, produce, record, register, write

PROGRAM = """
(deftrigger copy :on :source :on-fault :skip [r] (append-record :orders {:value (:value r)}))
(defproc put [text] (append-record :orders {:value (! (hex->bytes text))}) (ok 1))
"""


def a_log_refuses_other_values(site: Site) -> None:
    cluster = Cluster(site, None, pyramids=3)
    Log(cluster, "orders").create({"pyralog.schema.required": "true"}, partitions=3)
    equal(write(cluster, "orders", framed(1, 1)), [KafkaError.INVALID_RECORD])
    other = register(cluster, "other-value", record("other"))
    for partition, codec in enumerate(["none", "zstd", "gzip"]):
        own = register(cluster, "orders-value", record(f"field{partition}"))
        settings = {
            "bootstrap.servers": cluster.bootstrap(),
            "compression.type": codec,
            "enable.idempotence": True,
        }
        values = [framed(own, 1) + bytes(500), b"{}" * 250, None, framed(other, 1), framed(own, 2)]
        refused = produce(settings, "orders", values, partition=partition)
        equal(refused, [KafkaError.INVALID_RECORD] * 2)
        body = {"value": "{}", "partition": partition}
        answer = cluster.request("POST", "/v1/logs/orders/records", body, "schema-required")
        assert "subject 'orders-value'" in answer[-1]["error"]["message"], answer
    equal(cluster.sql("SELECT count(*), count(_value) FROM orders"), ["9,6"])

    fields = [{"name": name, "type": "int"} for name in "abcde"]
    five = json.dumps({"type": "record", "name": "R", "fields": fields})
    of_log = {"pyralog.schema.id": str(register(cluster, "bare-value", five))}
    Log(cluster, "bare").create({"pyralog.schema.required": "true", **of_log})
    equal(write(cluster, "bare", bytes([0, 2, 2, 2, 2])), [])

    Log(cluster, "source").create({})
    (program := site.folder / "p.ba").write_text(PROGRAM)
    cluster.run("batuta", "deploy", str(program))
    write(cluster, "source", b"{}", framed(other, 1), framed(own, 3))
    for number in range(6):
        new = register(cluster, "orders-value", record(f"new{number}"))
        cluster.run("batuta", "call", "p", "put", f'"{framed(new, 1).hex()}"')
    eventually(lambda: cluster.sql("SELECT count(*) FROM orders"), ["16"].__eq__, "the outputs")
    equal(cluster.sql('SELECT count(*) FROM "source.dead"'), ["2"])
