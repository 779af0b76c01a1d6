"""The consumer protocol needs feature level 6. Classic members do not raise it."""

import os

from nodes import single_node
from scenario.checks import equal
from scenario.site import Site

from .cluster import prepare_nodes, run
from .group import LOG, Group

LIMIT = "PYRALOG_PYRAMID_FEATURE_LEVEL_MAX"


def the_first_member_raises_the_level(site: Site) -> None:
    os.environ[LIMIT] = "5"
    with single_node(site.binary, prepare_nodes(site)) as node:
        run(node, "log", "create", LOG, "--partitions=2")
        group = Group(site, node.kafka)
        refused = group.add_confluent()
        refused.wait_for_error("version not supported")
        refused.kill()

        node.stop()
        del os.environ[LIMIT]
        node.start()
        group.add_confluent({"heartbeat.interval.ms": 300})
        group.wait_for_shares(2)
        equal(node.request("/v1/status")["feature_level"], 5)
        group.add_confluent()
        group.wait_for_shares(1, 1)
        equal(node.request("/v1/status")["feature_level"], 6)
