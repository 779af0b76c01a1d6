"""Serializers log in at the registry of a secure node."""

from scenario.checks import equal
from scenario.secure import PASSWORD, SecureCluster
from scenario.site import Site

from .serializers import ORDER, SCHEMAS, Formats, context, javascript

URL = "https://10.0.0.1:8080/registry"


def a_grant_for_a_log_is_enough(site: Site) -> None:
    cluster = SecureCluster(site).start()
    cluster.run("log", "create", "avro")
    logs = " ".join(f"--log {log}" for log in SCHEMAS)
    cluster.add_user("writer", f"--produce {logs}")
    cluster.add_user("reader", f"--consume {logs}")

    def formats(user: str) -> Formats:
        login = {"basic.auth.user.info": f"{user}:{PASSWORD}"}
        return Formats(site.folder, {"url": URL, "ssl.ca.location": str(cluster.ca_file), **login})

    writer, reader = formats("writer"), formats("reader")
    values = {log: writer.encode(log, context(log)) for log in SCHEMAS}
    for log, value in values.items():
        equal(reader.decode(log, value, context(log)), ORDER)
    auth = {"username": "writer", "password": PASSWORD}
    task: dict[str, object] = {
        "host": URL,
        "auth": auth,
        "values": {log: it.hex() for log, it in values.items()},
    }
    result = javascript(site.folder, task, NODE_EXTRA_CA_CERTS=str(cluster.ca_file))
    equal(result["decoded"], dict.fromkeys(SCHEMAS, ORDER))
