"""A running group changes to the consumer protocol and back, while members and nodes are killed."""

from confluent_kafka.admin import AdminClient
from scenario.checks import TIMEOUT_S, eventually, note
from scenario.cluster import EXIT_RETRY, three_pyramids
from scenario.node import Node, output_of
from scenario.site import Site

from .group import GROUP, NODE_SETTINGS, Group
from .writer import Writer

SESSION_S = 8
CLASSIC = {"session.timeout.ms": SESSION_S * 1000, "heartbeat.interval.ms": 300}
COOPERATIVE = {**CLASSIC, "partition.assignment.strategy": "cooperative-sticky"}
EAGER = {**CLASSIC, "partition.assignment.strategy": "range"}


def protocol_changes_under_kills(site: Site) -> None:
    def prepare(node: Node) -> None:
        node.settings = {**NODE_SETTINGS, "group_session_timeout": f"{SESSION_S}s"}

    with three_pyramids(site.binary, site.folder, prepare) as nodes:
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


def sql(node: Node, query: str) -> list[str] | None:
    """None after an error that says to try again: partitions return to a restarted node."""
    ended = node.try_run("sql", "-o", "csv", query)
    return None if ended.returncode == EXIT_RETRY else output_of(ended).splitlines()[1:]


def wait_for_row(nodes: list[Node], row: str) -> None:
    """Asks every node, because the others get the type from the coordinator."""
    query = "SELECT group_type, state, members FROM sys.groups"
    for node in nodes:
        eventually(lambda: sql(node, query), lambda rows: rows == [row], row)


def kill_coordinator(nodes: list[Node], group: Group) -> Node:
    """Waits first until all replicas are in sync, so that another node can take over."""
    query = "SELECT count(*) FROM sys.replicas WHERE NOT in_sync"
    eventually(lambda: sql(nodes[0], query), lambda rows: rows == ["0"], "the replicas")
    admin = AdminClient({"bootstrap.servers": group.servers, "log_level": 0})
    port = admin.describe_consumer_groups([GROUP])[GROUP].result(TIMEOUT_S).coordinator.port
    node = next(node for node in nodes if node.kafka.endswith(f":{port}"))
    note(f"{node.name} is killed")
    node.kill()
    return node
