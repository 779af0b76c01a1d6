"""A running group changes to the consumer protocol and back, while members and nodes are killed."""

from confluent_kafka.admin import AdminClient
from nodes import TIMEOUT_S, Node, three_pyramids
from scenario.checks import eventually, note
from scenario.site import Site

from .cluster import Writer, prepare_nodes, run
from .group import GROUP, Group

SESSION_S = 8
CLASSIC = {"session.timeout.ms": SESSION_S * 1000, "heartbeat.interval.ms": 300}
COOPERATIVE = {**CLASSIC, "partition.assignment.strategy": "cooperative-sticky"}
EAGER = {**CLASSIC, "partition.assignment.strategy": "range"}


def protocol_changes_under_kills(site: Site) -> None:
    with three_pyramids(site.binary, prepare_nodes(site, SESSION_S)) as nodes:
        writer, group = Writer(nodes, 6), Group(site, ",".join(node.kafka for node in nodes))
        old = [group.add_confluent(COOPERATIVE) for _ in range(2)]
        group.wait_for_shares(3, 3)
        wait_for_row(nodes, "classic,Stable,2")

        new = [group.add_confluent()]
        group.wait_for_shares(2, 2, 2)
        old[0].kill()
        new.append(group.add_confluent())
        killed = kill_coordinator(nodes, group)
        group.wait_for_shares(2, 2, 2)
        killed.start()
        old[1].stop()
        new.append(group.add_platformatic())
        group.wait_for_shares(2, 2, 2)
        wait_for_row(nodes, "consumer,Stable,3")

        new[2].kill()
        old = [group.add_confluent(EAGER)]
        killed = kill_coordinator(nodes, group)
        group.wait_for_shares(2, 2, 2)
        killed.start()
        for member in new[:2]:
            member.stop()
            old.append(group.add_confluent(EAGER))
            group.wait_for_shares(2, 2, 2)
        wait_for_row(nodes, "consumer,Stable,3")

        for member in old:
            member.stop()
        wait_for_row(nodes, "consumer,Empty,0")
        last = group.add_confluent(EAGER)
        last.wait_for_records(6)
        wait_for_row(nodes, "classic,Stable,1")
        group.check(writer.finish())
        assert all(event.offset for event in last.events("read")), "the offsets were lost"


def wait_for_row(nodes: list[Node], row: str) -> None:
    """Asks every node, because the others get the type from the coordinator."""
    query = ["sql", "-o", "csv", "SELECT group_type, state, members FROM sys.groups"]
    for node in nodes:
        eventually(lambda: run(node, *query).splitlines()[1:], lambda rows: rows == [row], row)


def kill_coordinator(nodes: list[Node], group: Group) -> Node:
    """Waits first until all replicas are in sync, so that another node can take over."""
    query = ["sql", "-o", "csv", "SELECT count(*) FROM sys.replicas WHERE NOT in_sync"]
    eventually(lambda: run(nodes[0], *query).split()[1], lambda count: count == "0", "the replicas")
    admin = AdminClient({"bootstrap.servers": group.servers, "log_level": 0})
    port = admin.describe_consumer_groups([GROUP])[GROUP].result(TIMEOUT_S).coordinator.port
    node = next(node for node in nodes if node.kafka.endswith(f":{port}"))
    note(f"{node.name} is killed")
    node.kill()
    return node
