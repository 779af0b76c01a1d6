"""The files of sources, and their logins."""

import subprocess

from nodes import TIMEOUT_S, wait_until
from ports import free_addresses
from scenario.checks import equal, eventually
from scenario.site import Site
from security import cluster as secure
from security.identities import certificate
from tiering.log import Log

from .mirror import Mirror
from .scripted_broker import Batch, Partition, ScriptedBroker


def mistakes_are_refused(site: Site) -> None:
    broker = ScriptedBroker({"orders": [Partition([Batch(range(5))])], "taken": [Partition()]})
    new = Mirror(site, broker.address)
    Log(new, "taken").create({})
    for flags, cause in [
        ([], "there is a log 'taken' already"),
        (["--logs=__consumer_offsets"], "reserved for internal logs"),
        (["--logs=(a|b)"], "only '*' is special"),
        (["--logs=orders", "--set=pyralog.durability=memory"], "needs pyralog.durability=fsync"),
        (["--logs=orders", "--replication-factor=3"], "topic 'orders'"),
    ]:
        assert cause in new.refused("create", *flags), cause
    assert "letters, digits" in new.run_once("mirror", "create", "../old").stderr
    assert "other.properties: cannot be read" in new.run_once("mirror", "create", "other").stderr
    equal(new.run_once("mirror", "status", "old").returncode, 3)
    for source, cause in [
        (new.bootstrap(), "cannot be its own source"),
        (free_addresses(1)[0], "does not answer"),
        (new.running()[0].http, "no Kafka broker"),
        (f"{broker.address}\nlinger.ms=5", "line 2: linger.ms is not supported"),
    ]:
        new.set_source(source)
        assert cause in new.refused("create", "--logs=orders"), cause
    new.set_source(broker.address)
    broker.host = "unlisted.invalid"
    assert "add it to allowed.hosts" in new.refused("create", "--logs=orders")
    broker.host = "127.0.0.1"
    assert "Nothing was changed" in new.mirror("create", "--logs=orders", "--check")
    equal(
        [new.get("/v1/mirrors")["mirrors"], new.sql("SELECT name FROM sys.logs")], [[], ["taken"]]
    )
    new.mirror("create", "--logs=orders", "--groups=")
    assert "100 %" in new.mirror("status", "--wait")
    assert "already" in new.refused("create")
    assert "has no log" in new.refused("promote", "--log=order")


def a_source_can_have_logins(site: Site) -> None:
    old = secure.Cluster(site)
    old.pyramids[0].settings["tls_client_ca_file"] = certificate("ca", "clients")[0]
    own, key = (str(old.folder / file) for file in certificate("copier", "copier", "ca"))
    old.start()
    old.run("log", "create", "orders", "--partitions=1")
    old.run("produce", "orders", stdin="one\n")
    old.add_user("copier", "--operation describe,describe-configs --log orders")
    old.run("group", "reset", "shop", "--log=orders", "--to-earliest")
    old.run("grant", "copier", "--operation=describe", "--cluster")
    new = Mirror(site, old.bootstrap)

    def use(*login: str, **changes: str) -> None:
        settings = {**old.kafka_settings("copier", *login), **changes}
        text = "".join(f"{key}={value}\r\n" for key, value in settings.items() if value)
        (new.sources / "old.properties").write_text(text, encoding="utf-8-sig")

    assert "check security.protocol" in new.refused("create")
    use(**{"ssl.ca.location": ""})
    assert "ssl.ca.location" in new.refused("create")
    use("SCRAM-SHA-512", "a wrong password")
    assert "the login has failed" in new.refused("create")
    use("PLAIN")
    assert "the login needs Read" in new.refused("create", "--check")
    old.run("grant", "copier", "--operation=read", "--log=orders*")
    assert 'group "shop" are unknown' in new.mirror("create", "--check")
    old.run("grant", "copier", "--operation=describe", "--group=*")
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]:
        use(mechanism)
        assert "grant copier --operation read --log 'orders*'" in new.mirror("create", "--check")
    without_login = dict.fromkeys(["sasl.mechanism", "sasl.username", "sasl.password"], "")
    files = {"ssl.certificate.location": own, "ssl.key.location": key}
    use(**{"security.protocol": "ssl", **without_login, **files})
    new.mirror("create")
    new.wait_for_end("orders/0", 1)
    assert "may not describe" in new.wait_for_group("shop", "ready")
    old.run("grant", "copier", "--operation=describe", "--log=*")
    equal(new.wait_for_group("shop", "ready"), "its consumers can start here")

    changes = [("POST", f"/old/{verb}") for verb in ["pause", "resume", "promote", "verify"]]
    for method, path in [("POST", ""), ("DELETE", "/old"), *changes]:
        equal(old.open(secure.basic("copier"), method, f"/v1/mirrors{path}", {}).status, 403)


def one_flag_mirrors_a_cluster(site: Site) -> None:
    broker = ScriptedBroker({"orders": [Partition([Batch(range(5))])]})
    [nowhere], output = free_addresses(1), site.folder / "dev.log"
    command = [site.binary, "dev", "--random-ports", "--mirror"]
    failed = subprocess.run([*command, nowhere], capture_output=True, text=True, timeout=TIMEOUT_S)
    assert failed.returncode and "check the address of --mirror" in failed.stderr, failed
    node = subprocess.Popen([*command, broker.address], stdout=output.open("w"))
    wait_until(lambda: "ready" in output.read_text().splitlines(), "the start")
    server = output.read_text().split("pyralog mirror status source")[1].split()[:2]
    query = [site.binary, "sql", "-ocsv", "SELECT count(*) FROM orders", *server]
    eventually(
        lambda: subprocess.run(query, capture_output=True, text=True, timeout=TIMEOUT_S).stdout,
        lambda rows: rows.split()[1:] == ["5"],
        "the records",
    )
    node.terminate()
    equal(node.wait(TIMEOUT_S), 0)
