"""The logins of sources, and the source of `pyralog dev`."""

import subprocess

from scenario.checks import TIMEOUT_S, equal, eventually, wait_until
from scenario.ports import free_addresses
from scenario.secure import SecureCluster, basic
from scenario.site import Site
from security.identities import certificate

from .mirror import Mirror
from .scripted_broker import Batch, Partition, ScriptedBroker


def a_source_can_have_logins(site: Site) -> None:
    old = SecureCluster(site)
    old.settings["tls_client_ca_file"] = certificate("ca", "clients")[0]
    own, key = (str(old.folder / file) for file in certificate("copier", "copier", "ca"))
    old.start()
    old.run("log", "create", "orders", "--partitions=1")
    old.run("produce", "orders", stdin="one\n")
    old.add_user("copier", "--operation describe,describe-configs --log orders")
    old.run("group", "reset", "shop", "--log=orders", "--to-earliest")
    old.run("grant", "copier", "--operation=describe", "--cluster")
    new = Mirror(site, old.bootstrap()).start()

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
        equal(old.open(basic("copier"), method, f"/v1/mirrors{path}", {}).status, 403)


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
