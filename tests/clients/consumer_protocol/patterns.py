"""On a secure node, a subscription reaches only the logs that its user may see."""

from confluent_kafka import KafkaError
from confluent_kafka.admin import AdminClient
from scenario.checks import TIMEOUT_S, equal
from scenario.secure import SecureCluster
from scenario.site import Site

from .group import CONSUMER, GROUP, NODE_SETTINGS, Group


def patterns_follow_logs_and_rules(site: Site) -> None:
    cluster = SecureCluster(site, **NODE_SETTINGS).start()
    for log in ("eu-shop-1", "eu-secret", "us-shop"):
        cluster.run("log", "create", log)
    cluster.add_user("shop", f"--consume --log eu-shop* --log us-shop --group {GROUP}")
    cluster.add_user("guest", f"--consume --log us-shop --group {GROUP}")
    group = Group(site, cluster.bootstrap())
    settings = {**CONSUMER, **cluster.kafka_settings("shop")}

    member = group.add_confluent(settings, "^eu-.*")
    member.wait_for("eu-shop-1/0")
    cluster.run("log", "create", "eu-shop-2")
    member.wait_for("eu-shop-1/0", "eu-shop-2/0")
    cluster.run("log", "delete", "eu-shop-1")
    member.wait_for("eu-shop-2/0")

    refused = group.add_confluent(settings, "eu-secret")
    refused.wait_for_error("TOPIC_AUTHORIZATION_FAILED")
    refused.kill()
    # A client hides a partition whose log it cannot look up, so the coordinator is asked.
    shares = [one["assigned"] for one in cluster.get(f"/v1/groups/{GROUP}")["members"]]
    equal(shares, [[{"log": "eu-shop-2", "partitions": [0]}]])
    guest = AdminClient(cluster.kafka_settings("guest"))
    error = guest.describe_consumer_groups([GROUP])[GROUP].exception(TIMEOUT_S)
    equal(error and error.args[0].code(), KafkaError.TOPIC_AUTHORIZATION_FAILED)

    cluster.run("grant", "shop", "--consume", "--log=eu-secret", f"--group={GROUP}")
    member.wait_for("eu-secret/0", "eu-shop-2/0")
