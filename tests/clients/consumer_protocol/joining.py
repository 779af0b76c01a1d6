"""A member that joins or restarts does not disturb the members whose partitions stay."""

import time
from itertools import pairwise

from confluent_kafka import ConsumerGroupType
from confluent_kafka.admin import AdminClient
from scenario.checks import TIMEOUT_S, equal, eventually
from scenario.node import Node, single_node
from scenario.site import Site

from .group import CONSUMER, GROUP, LOG, NODE_SETTINGS, Group, Member
from .writer import Writer


def others_read_while_a_member_joins(site: Site) -> None:
    with single_node(site.binary, site.folder, **NODE_SETTINGS) as node:
        writer, group = Writer([node], 4), Group(site, node.kafka)
        first = [group.add_confluent(), group.add_confluent()]
        group.wait_for_shares(2, 2)
        platformatic = group.add_platformatic()
        group.wait_for_shares(2, 1, 1)
        confluent, donor = sorted(first, key=lambda member: len(member.partitions()))
        platformatic.wait_for_records(1)

        # The rebalance cannot end while the donor holds its partition. The others must read on.
        group.hold.touch()
        began_s, newcomer = time.monotonic(), group.add_confluent()
        eventually(lambda: donor.events("revoking", since_s=began_s), bool, "the revocation")
        for member in (confluent, platformatic):
            member.wait_for_records(20)
        equal(newcomer.partitions(), [])
        assert "Reconciling, consumer protocol" in node.run("group", "describe", GROUP)
        group.hold.unlink()
        newcomer.wait_for_records(1)
        for name, member in [("confluent-kafka", confluent), ("@platformatic/kafka", platformatic)]:
            member.wait_for_records(1)
            equal(member.events("assigned", "released", "error", since_s=began_s), [])
            gap_s = max(
                b.at_s - a.at_s for a, b in pairwise(member.events("read", since_s=began_s))
            )
            print(f"       {name}: at most {gap_s * 1000:.0f} ms between records during a join")
        equal(len(donor.events("released", since_s=began_s)), 1)
        check_tools(node, group)

        for member in (confluent, donor, newcomer):
            member.stop()
        group.wait_for_shares(4)
        group.add_platformatic()
        group.wait_for_shares(2, 2)
        group.check(writer.finish())


def check_tools(node: Node, group: Group) -> None:
    """Kafka's admin client and the HTTP API show the partitions that the members have."""
    expected = sorted(member.partitions() for member in group.members)
    admin = AdminClient({"bootstrap.servers": node.kafka})
    described = admin.describe_consumer_groups([GROUP])[GROUP].result(TIMEOUT_S)
    equal((described.type, described.partition_assignor), (ConsumerGroupType.CONSUMER, "uniform"))
    shares = [member.assignment.topic_partitions for member in described.members]
    equal(sorted([f"{it.topic}/{it.partition}" for it in share] for share in shares), expected)
    document = node.request(f"/v1/groups/{GROUP}")
    equal((document["state"], document["group_type"]), ("Stable", "consumer"))
    shares = [member["assigned"][0]["partitions"] for member in document["members"]]
    equal(sorted([f"{LOG}/{it}" for it in share] for share in shares), expected)


def a_static_member_restarts_alone(site: Site) -> None:
    with single_node(site.binary, site.folder, **NODE_SETTINGS) as node:
        writer, group = Writer([node], 4), Group(site, node.kafka)
        settings = {**CONSUMER, "group.remote.assignor": "range"}

        def start(instance: str) -> Member:
            return group.add_confluent({**settings, "group.instance.id": instance})

        first, second = start("a"), start("b")
        first.wait_for(f"{LOG}/0", f"{LOG}/1")
        second.wait_for(f"{LOG}/2", f"{LOG}/3")
        began_s = time.monotonic()
        start("a").wait_for_error("still used by another member")
        first.stop()
        second.wait_for_records(40)
        start("a").wait_for(f"{LOG}/0", f"{LOG}/1")
        written = writer.finish()
        group.check(written)
        equal(second.events("assigned", "released", since_s=began_s), [])
        equal(len(group.reads()), len(written))
