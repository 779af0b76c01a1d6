"""What Kafka's admin tools ask."""

from typing import Any

from nodes import Node
from scenario.checks import equal
from scenario.site import Site
from security.wire import KafkaConnection, error_codes, produce_fields
from tiering.cluster import Cluster
from tiering.known_log import KnownLog
from tiering.log import TIERED, Log
from tiering.servers.folder import Folder

UNSUPPORTED_FOR_MESSAGE_FORMAT = 43


def connect(cluster: Cluster, node: Node | None = None) -> KafkaConnection:
    host, port = (node or cluster.running()[0]).kafka.split(":")
    return KafkaConnection(host, None, int(port))


def settings_without_effect_are_named(site: Site) -> None:
    cluster = Cluster(site, None)
    settings = [
        "flush.messages=1",
        "compression.type=zstd",
        "remote.log.delete.on.disable=true",
        "leader.replication.throttled.replicas=*",
    ]
    flags = [f"--set={one}" for one in [*settings, "pyralog.durability=page-cache"]]
    assert "no effect" not in cluster.run_once("log", "create", "synced", flags[0]).stderr
    answer, status = (
        cluster.run_once("log", "create", "cached", *flags).stderr,
        cluster.run("status"),
    )
    for key in (one.split("=")[0] for one in settings):
        assert f"{key} has no effect" in answer and f"{key} has no effect: cached;" in status, key
    fields = {
        "ResourceType": 2,
        "ResourceName": "synced",
        "ConfigurationKeys": ["flush.ms", "flush.messages"],
    }
    configs = connect(cluster).call("DescribeConfigs", 4, fields)["Results"][0]["Configs"]
    equal([(int(one["Value"]), one["ConfigSource"]) for one in configs], [(1, 1), (2**63 - 1, 5)])


def pages(connection: KafkaConnection, names: list[str]) -> list[str]:
    found, cursor = [], None
    for _ in range(10):
        fields: dict[str, Any] = {
            "Topics": [{"Name": one} for one in names],
            "ResponsePartitionLimit": 2,
            "Cursor": cursor,
        }
        page = connection.call("DescribeTopicPartitions", 0, fields)
        found.append(
            " ".join(
                f"{topic['Name'].decode()}{one['PartitionIndex']}"
                for topic in page["Topics"]
                for one in topic["Partitions"]
            )
        )
        if not (cursor := page["NextCursor"]):
            break
    return found


def newer_requests_are_answered(site: Site) -> None:
    cluster = Cluster(site, Folder(site.folder))
    tiered = KnownLog(cluster, "c").create({**TIERED, "local.retention.ms": "1"})
    Log(cluster, "a").create({}, partitions=3)
    Log(cluster, "b").create({})
    connection = connect(cluster)
    equal(pages(connection, []), ["a0 a1", "a2 b0", "c0"])
    equal(pages(connection, ["c", "absent", "a"]), ["a0 a1", "a2 c0"])
    listed = connection.call("ListConfigResources", 1, {"ResourceTypes": [2]})["ConfigResources"]
    equal(sorted(one["ResourceName"] for one in listed), [b"a", b"b", b"c"])
    [obelisk] = cluster.get("/v1/obelisks")["obelisks"]
    for version in range(3):
        response = connection.call("DescribeQuorum", version, {"TopicName": "__cluster_metadata"})
        quorum = response["Topics"][0]["Partitions"][0]
        equal(
            [quorum["LeaderId"], *(one["ReplicaId"] for one in quorum["CurrentVoters"])],
            [obelisk["number"]] * 2,
        )
        old = {**produce_fields("b", b""), "Records": bytes(26)}
        equal(
            error_codes(connection.call("Produce", version, old)), {UNSUPPORTED_FOR_MESSAGE_FORMAT}
        )

    def offset(log: str, timestamp: int) -> Any:
        response = connection.call("ListOffsets", 10, {"topicName": log, "Timestamp": timestamp})
        assert not error_codes(response), response
        return response["Topics"][0]["Partitions"][0]["Offset"]

    tiered.write(200)
    tiered.wait_cold(0)
    equal([offset(log, kind) for log in "cb" for kind in (-2, -4, -5)], [0, 200, 199, 0, 0, -1])

    old_node = cluster.running()[0].number()
    new_node = cluster.pyramids[cluster.add_pyramids(1)[0]].number()
    for replicas in ([new_node], [old_node]):
        fields = {"topicName": "b", "Replicas": replicas}
        equal(error_codes(connection.call("AlterPartitionReassignments", 0, fields)), set())
