"""An application moves to the new cluster."""

from scenario.checks import equal, eventually
from scenario.cluster import STEADY, Cluster
from scenario.log import Log
from scenario.site import Site
from tiering import kafka

from .clients import Member, send
from .mirror import Mirror


def committed(cluster: Cluster, group: str) -> list[str]:
    return cluster.sql(f"SELECT committed FROM sys.group_offsets WHERE group_name = '{group}'")


def a_group_neither_skips_nor_repeats(site: Site) -> None:
    old = Cluster(site).start()
    Log(old, "orders").create({}, partitions=4)
    send(old.bootstrap(), "orders", range(100))
    new = Mirror(site, old.bootstrap(), 3, **STEADY).start()
    new.mirror("create")
    member = Member(old.bootstrap(), "orders", "shop")
    processed = member.process(30)
    new.wait_for_group("shop", "active")
    processed += member.process(10)
    member.close()
    new.wait_for_group("shop", "ready")
    member = Member(new.bootstrap(), "orders", "shop")
    send(old.bootstrap(), "orders", range(100, 200))
    processed += member.process(100)
    member.close()
    new.wait_for_group("shop", "moved")

    kafka.commit(old, "orders", "shop", 1)
    for offset in [0, 5, 10**9]:
        kafka.commit(old, "orders", "assigned", offset)
        limited = min(offset, len(kafka.kcat(old, "orders")))
        eventually(lambda: committed(new, "assigned"), lambda it: it == [str(limited)], "a copy")
    assert "reset the offset there" in new.wait_for_group("assigned", "copying")
    kafka.commit(new, "orders", "assigned", 7)
    kafka.commit(old, "orders", "assigned", 3)
    equal(new.mirror("promote"), "promoted orders\n")
    equal(committed(new, "assigned"), ["7"])
    send(new.bootstrap(), "orders", range(200, 300))
    processed += Member(new.bootstrap(), "orders", "shop").process(160)
    equal(sorted(processed), list(range(300)))
