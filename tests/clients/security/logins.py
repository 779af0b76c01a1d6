"""Real clients log in with certificates, tokens, and passwords of any language."""

import hashlib
import json
import os
import socket
import ssl
import subprocess
import time

import confluent_kafka
from scenario.checks import TIMEOUT_S, equal
from scenario.secure import PASSWORD, SecureCluster, basic
from scenario.site import Site

from .identities import OpenIdProvider, certificate
from .wire import KafkaConnection, error_codes


def real_clients_use_each_method(site: Site) -> None:
    cluster, provider = SecureCluster(site), OpenIdProvider()
    cluster.settings.update(provider.settings, tls_client_ca_file=certificate("ca", "clients")[0])
    meter = certificate("meter", "meter", "ca")
    cluster.start()
    cluster.run("log", "create", "orders")
    cluster.run("log", "create", "bench")
    cluster.run("bench", "produce", f"--bootstrap={cluster.bootstrap()}", "--total-bytes=1000000")
    cluster.add_user("shop")
    for user in ("shop", "meter", "oidc:robot"):
        cluster.run("grant", user, "--consume", "--log=orders")
    token = json.load(cluster.open(basic("shop"), "POST", "/v1/tokens"))
    common = {"bootstrap.servers": cluster.bootstrap(), "ssl.ca.location": str(cluster.ca_file)}
    by_certificate = {
        **common,
        "security.protocol": "SSL",
        "ssl.certificate.location": meter[0],
        "ssl.key.location": meter[1],
    }
    for settings in [
        by_certificate,
        *(cluster.kafka_settings("shop", one) for one in ("SCRAM-SHA-512", "PLAIN")),
    ]:
        assert 'topic "orders"' in cluster.kcat(settings, "-L").stdout, settings
    for bearer in (token["token"], provider.jwt()):
        oauth = {
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": "OAUTHBEARER",
            "oauth_cb": lambda _: (bearer, time.time() + 600),
        }
        producer = confluent_kafka.Producer({**common, **oauth})
        producer.poll(0)
        equal(list(producer.list_topics(timeout=TIMEOUT_S).topics), ["orders"])
    check_link_refuses(cluster, meter)


def check_link_refuses(cluster: SecureCluster, files: tuple[str, str]) -> None:
    context = cluster.tls(files)
    context.check_hostname = False
    try:
        with context.wrap_socket(socket.create_connection(("10.0.0.1", 9093), TIMEOUT_S)) as link:
            link.recv(1)
    except ssl.SSLError as error:
        assert "ALERT" in str(error), error
    else:
        raise AssertionError("a client's certificate has opened a link")


def any_password_works_on_any_listener(site: Site) -> None:
    cluster = SecureCluster(site, sql_addr="10.0.0.1:5433").start()
    # SASLprep changes the accent, the space and the ligature.
    password = "cafe\u0301\u00a0\ufb01n:\u00bd"
    cluster.run("user", "create", "shop", "--password-file=-", stdin=password)
    equal(cluster.get("/v1/users")["users"][0]["mechanisms"], ["SCRAM-SHA-256", "SCRAM-SHA-512"])
    equal(cluster.open(basic("shop", password), "GET", "/v1/login").status, 200)
    for mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"):
        equal(cluster.kcat(cluster.kafka_settings("shop", mechanism, password), "-L").returncode, 0)

    def psql() -> bytes:
        command = ["psql", "postgresql://shop@10.0.0.1:5433?sslmode=require", "-Atc", "SELECT 1"]
        variables = {**os.environ, "PGPASSWORD": password}
        return subprocess.run(command, env=variables, capture_output=True, timeout=TIMEOUT_S).stdout

    equal(psql(), b"1\n")
    cluster.add_user("operator", "--operation alter --cluster")
    operator = KafkaConnection("10.0.0.1", cluster.tls()).login("operator")
    salted = hashlib.pbkdf2_hmac("sha256", PASSWORD.encode(), b"salt", 4096)
    fields = {
        "Deletions": [],
        "Name": "shop",
        "Mechanism": 1,
        "Iterations": 4096,
        "Salt": b"salt",
        "SaltedPassword": salted,
    }
    assert not error_codes(operator.call("AlterUserScramCredentials", 0, fields))
    equal(psql(), b"")
    shop = KafkaConnection("10.0.0.1", cluster.tls()).login("shop")
    assert not error_codes(operator.call("AlterUserScramCredentials", 0, fields))
    assert not error_codes(shop.call("DescribeCluster", 0, {}))
