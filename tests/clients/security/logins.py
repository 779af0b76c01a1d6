"""Every method of login, and the operator's own certificates."""

import json
import shutil
import socket
import ssl
import time
from pathlib import Path
from typing import Any

import confluent_kafka
from nodes import TIMEOUT_S
from scenario.checks import equal, eventually
from scenario.site import Site

from .cluster import PASSWORD, Cluster, basic
from .identities import OpenIdProvider, certificate


def all_methods_work_without_obelisks(site: Site) -> None:
    # The second provider replaces the file with the keys.
    cluster, stranger, provider = Cluster(site), OpenIdProvider(), OpenIdProvider()
    cluster.pyramids[0].settings.update(
        provider.settings, tls_client_ca_file=certificate("ca", "clients")[0]
    )
    meter = certificate("meter", "meter", "ca")
    cluster.start()
    cluster.run("log", "create", "orders")
    cluster.run("log", "create", "bench")
    cluster.run("bench", "produce", f"--bootstrap={cluster.bootstrap}", "--seconds=1")
    cluster.run("log", "delete", "bench")
    cluster.add_user("shop")
    for user in ("shop", "meter", "oidc:robot"):
        cluster.run("grant", user, "--consume", "--log=orders")
    later = cluster.ca_file.with_name("later.jwt")
    later.write_text(provider.jwt(sub="later", nbf=time.time() + 300))
    cluster.run("revocation", "add", f"--token-file={later}")
    assert "token of oidc:later" in str(cluster.get("/v1/revocations"))
    cluster.obelisk.kill()
    cluster.pyramids[0].restart()

    def principal(login: str, files: tuple[str, ...] = ()) -> Any:
        response = cluster.open(login, "GET", "/v1/login", certificate=files)
        return json.load(response).get("principal", response.status)

    cluster.login()
    cluster.run(
        "login",
        "https://10.0.0.1:8080",
        "--user=shop",
        "--ca-file=pyralog-ca.pem",
        "--profile=shop",
        "--ttl=1h",
        stdin=PASSWORD,
    )
    token = json.loads(cluster.run("token", "--ttl=30d", "-o", "json"))
    assert token["expires_ms"] < (time.time() + 3601) * 1000, "a token has outlived its login"
    equal(principal(basic("shop")), "User:shop")
    equal(principal(f"Bearer {token['token']}"), "User:shop")
    equal(principal("", meter), "User:meter")
    equal(principal(basic("shop"), meter), "User:shop")
    for algorithm in ("RS256", "RS512", "PS256", "ES256"):
        equal(principal(f"Bearer {provider.jwt(algorithm)}"), "User:oidc:robot")
    equal(principal(f"Bearer {provider.jwt(sub='admin')}"), "User:oidc:admin")
    claims: list[dict[str, Any]] = [
        {"iss": "other"},
        {"aud": "other"},
        {"exp": 1},
        {"nbf": time.time() + 600},
        {"sub": "*"},
    ]
    invalid = [
        provider.jwt("none"),
        provider.jwt("HS256"),
        stranger.jwt(),
        *(provider.jwt(**one) for one in claims),
    ]
    for login in [basic("admin"), basic("shop", "wrong"), *(f"Bearer {jwt}" for jwt in invalid)]:
        equal(principal(login), 401)
    equal(principal("", certificate("admin", "admin", "ca")), 401)

    common = {"bootstrap.servers": cluster.bootstrap, "ssl.ca.location": str(cluster.ca_file)}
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
        producer.poll(0.1)
        equal(list(producer.list_topics(timeout=TIMEOUT_S).topics), ["orders"])
    check_link_refuses(cluster, meter)
    refused = cluster.try_run("user", "create", "late", "--profile=default")
    assert "obelisk-away" in refused.stderr, refused


def check_link_refuses(cluster: Cluster, files: tuple[str, str]) -> None:
    context = cluster.tls(files)
    context.check_hostname = False
    try:
        with context.wrap_socket(socket.create_connection(("10.0.0.1", 9093), TIMEOUT_S)) as link:
            link.recv(1)
    except ssl.SSLError as error:
        assert "ALERT" in str(error), error
    else:
        raise AssertionError("a client's certificate has opened a link")


def own_certificates_are_reloaded(site: Site) -> None:
    cluster = Cluster(site)
    certificate("ca", "company")
    pem, key = certificate("node", "first", "ca", days=5)
    node = cluster.pyramids[0]
    node.settings.update(tls_cert_file=pem, tls_key_file=key)
    cluster.start_nodes()
    refused = cluster.try_run("login", "https://10.0.0.1:8080", "--cookie-file=cookie")
    assert "--ca-file" in refused.stderr, refused
    cluster.login("--ca-file=ca.pem")
    # The cookie that nobody has named must not go to a server with another CA.
    Path(".local/state/pyralog").mkdir(parents=True)
    Path(".local/state/pyralog/cookie").hardlink_to("cookie")
    assert "certificate" in cluster.try_run("login").stderr
    assert "the certificate of node host-1-pyramid ends in 4 days" in str(
        cluster.get("/v1/cluster")["warnings"]
    )

    def subject() -> str:
        with cluster.tls().wrap_socket(
            socket.create_connection((node.host, 9092), TIMEOUT_S), server_hostname=node.host
        ) as stream:
            return str((stream.getpeercert() or {})["subject"])

    renewed_pem, renewed_key = certificate("renewed", "second", "ca")
    shutil.copy(renewed_pem, pem)
    eventually(
        node.log.read_text,
        lambda log: "keeps what it has read before" in log,
        "the error about the key",
    )
    assert "first" in subject()
    Path(renewed_key).replace(key)
    eventually(subject, lambda name: "second" in name, "the new certificate")
    metrics = cluster.open(cluster.admin, "GET", "/metrics").read().decode()
    end = float(metrics.split("\npyralog_tls_certificate_expiry_seconds ")[1].split()[0])
    equal(round((end - time.time()) / 86_400), 30)
