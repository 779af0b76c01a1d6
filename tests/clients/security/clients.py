"""The six tested clients log in with each mechanism, and two of them manage users and rules."""

import asyncio
import json
import shutil
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import aiokafka
import confluent_kafka
import kafka
from confluent_kafka import admin as confluent_admin
from kafka import admin as python_admin
from scenario.checks import TIMEOUT_S, equal
from scenario.javascript import SCRIPTS, link_packages
from scenario.secure import PASSWORD, SecureCluster
from scenario.site import Site

MECHANISMS = ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"]
# Produces the name of the log to it, and returns what a group of that name reads there.
RoundTrip = Callable[[SecureCluster, str, str], str]


def with_kcat(cluster: SecureCluster, mechanism: str, log: str) -> str:
    settings = cluster.kafka_settings("shop", mechanism)
    cluster.kcat(settings, "-P", "-t", log, stdin=log).check_returncode()
    return cluster.kcat(settings, "-G", log, "-o", "beginning", "-c1", log).stdout.strip()


def with_confluent(cluster: SecureCluster, mechanism: str, log: str) -> str:
    settings = cluster.kafka_settings("shop", mechanism)
    producer = confluent_kafka.Producer({**settings, "enable.idempotence": True})
    producer.produce(log, log)
    equal(producer.flush(TIMEOUT_S), 0)
    consumer = confluent_kafka.Consumer(
        {**settings, "group.id": log, "auto.offset.reset": "earliest"}
    )
    consumer.subscribe([log])
    message = consumer.poll(TIMEOUT_S)
    assert message and not message.error(), message
    consumer.commit(message=message, asynchronous=False)
    consumer.close()
    return (message.value() or b"").decode()


def printed_settings(cluster: SecureCluster, user: str, client: str, log: str) -> Any:
    flags = [f"--for={client}", "--password-file=-", f"--write-ca={log}.pem"]
    return json.loads(cluster.run("client-config", user, *flags, stdin=PASSWORD))


def with_kafka_python(cluster: SecureCluster, mechanism: str, log: str) -> str:
    settings = {
        **printed_settings(cluster, "shop", "kafka-python", log),
        "sasl_mechanism": mechanism,
    }
    producer = kafka.KafkaProducer(**settings)
    producer.send(log, log.encode()).get(TIMEOUT_S)
    producer.close()
    consumer = kafka.KafkaConsumer(
        log,
        group_id=log,
        auto_offset_reset="earliest",
        consumer_timeout_ms=TIMEOUT_S * 1000,
        **settings,
    )
    value: bytes = next(consumer).value
    consumer.close()
    return value.decode()


def with_aiokafka(cluster: SecureCluster, mechanism: str, log: str) -> str:
    settings = {
        **printed_settings(cluster, "shop", "kafka-python", log),
        "sasl_mechanism": mechanism,
        "ssl_context": cluster.tls(),
    }
    del settings["ssl_cafile"]

    async def round_trip() -> str:
        async with aiokafka.AIOKafkaProducer(**settings) as producer:
            await producer.send_and_wait(log, log.encode())
        async with aiokafka.AIOKafkaConsumer(
            log, group_id=log, auto_offset_reset="earliest", **settings
        ) as consumer:
            return str((await consumer.getone()).value.decode())

    return asyncio.run(asyncio.wait_for(round_trip(), TIMEOUT_S))


def with_node(client: str, cluster: SecureCluster, mechanism: str, log: str) -> str:
    settings = json.dumps(printed_settings(cluster, "shop", "kafkajs", log))
    command = ["node", f"node/{client}/login.mjs", mechanism, log]
    ended = subprocess.run(
        command, input=settings, stdout=subprocess.PIPE, text=True, check=True, timeout=TIMEOUT_S
    )
    return ended.stdout.strip()


CLIENTS: dict[str, RoundTrip] = {
    "kcat": with_kcat,
    "confluent": with_confluent,
    "python": with_kafka_python,
    "aio": with_aiokafka,
    "kafkajs": partial(with_node, "kafkajs"),
    "platformatic": partial(with_node, "platformatic"),
}


def all_clients_log_in(site: Site) -> None:
    cluster = SecureCluster(site, group_rebalance_delay="0s").start()
    shutil.copytree(SCRIPTS, "node")
    link_packages(cluster.folder)
    cluster.add_user("shop", "--produce --consume --log shop-* --group shop-*")

    def check(client: str) -> None:
        for mechanism in MECHANISMS:
            log = f"shop-{client}-{mechanism}"
            cluster.run("log", "create", log)
            equal(CLIENTS[client](cluster, mechanism, log), log)

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(check, CLIENTS))
    for user, mechanism in [
        ("shop", "SCRAM-SHA-256"),
        ("nobody", "SCRAM-SHA-512"),
        ("shop", "PLAIN"),
    ]:
        wrong = cluster.kafka_settings(user, mechanism, "wrong password")
        refused = cluster.kcat(wrong, "-P", "-t", "shop-kcat-PLAIN", stdin="refused")
        assert refused.returncode and "the user or the password is wrong" in refused.stderr, refused
    cluster.add_user("operator", "--operation all --cluster")
    manage_with_confluent(cluster)
    manage_with_kafka_python(cluster)


def check_reader(cluster: SecureCluster, user: str, may_read: bool) -> None:
    read = cluster.kcat(cluster.kafka_settings(user), "-C", "-e", "-t", "shop-kcat-PLAIN")
    assert (
        "shop-kcat-PLAIN" in read.stdout if may_read else "authorization failed" in read.stderr
    ), read


def manage_with_confluent(cluster: SecureCluster) -> None:
    api: Any = confluent_admin
    client = api.AdminClient(cluster.kafka_settings("operator"))

    def results(futures: dict[Any, Any]) -> list[Any]:
        return [future.result(TIMEOUT_S) for future in futures.values()]

    credential = api.ScramCredentialInfo(api.ScramMechanism.SCRAM_SHA_256, 8192)
    results(
        client.alter_user_scram_credentials(
            [api.UserScramCredentialUpsertion("first", credential, PASSWORD.encode())]
        )
    )
    [user] = results(client.describe_user_scram_credentials(["first"]))
    equal([one.iterations for one in user.scram_credential_infos], [8192])
    rule = ("TOPIC", "shop-", "PREFIXED", "User:first", "*", "READ", "ALLOW")
    results(client.create_acls([api.AclBinding(*rule)]))
    equal(
        client.describe_acls(api.AclBindingFilter(*rule)).result(TIMEOUT_S), [api.AclBinding(*rule)]
    )
    check_reader(cluster, "first", True)
    equal(results(client.delete_acls([api.AclBindingFilter(*rule)])), [[api.AclBinding(*rule)]])
    check_reader(cluster, "first", False)


def manage_with_kafka_python(cluster: SecureCluster) -> None:
    api = python_admin
    client = api.KafkaAdminClient(**printed_settings(cluster, "operator", "kafka-python", "admin"))
    client.alter_user_scram_credentials(
        [api.UserScramCredentialUpsertion("second", "SCRAM-SHA-256", PASSWORD)]
    )
    assert "second" in client.describe_user_scram_credentials()
    rule = (
        "User:second",
        "*",
        api.ACLOperation.READ,
        api.ACLPermissionType.ALLOW,
        api.ResourcePattern(api.ResourceType.TOPIC, "*"),
    )
    equal(client.create_acls([api.ACL(*rule)])["failed"], [])
    equal(client.describe_acls(api.ACLFilter(*rule))[0], [api.ACL(*rule)])
    check_reader(cluster, "second", True)
    client.delete_acls([api.ACLFilter(*rule)])
    check_reader(cluster, "second", False)
    client.close()
