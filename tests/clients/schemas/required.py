"""`pyralog.schema.required`."""

from confluent_kafka import KafkaError
from scenario.checks import equal
from scenario.site import Site
from tiering.cluster import Cluster
from tiering.log import Log

from .registry import framed, produce, record, register, write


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
