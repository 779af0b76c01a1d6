"""The registry of a secure node."""

import json
from typing import Any

from scenario.checks import equal, eventually
from scenario.site import Site
from security.cluster import PASSWORD, Cluster, basic

from .registry import record
from .serializers import ORDER, SCHEMAS, Formats, context, javascript

URL = "https://10.0.0.1:8080/registry"


def a_grant_for_a_log_is_enough(site: Site) -> None:
    cluster = Cluster(site).start()
    cluster.run("log", "create", "avro")
    logs = " ".join(f"--log {log}" for log in SCHEMAS)
    cluster.add_user("writer", f"--produce {logs}")
    cluster.add_user("reader", f"--consume {logs}")

    def formats(user: str) -> Formats:
        login = {"basic.auth.user.info": f"{user}:{PASSWORD}"}
        return Formats(site.folder, {"url": URL, "ssl.ca.location": str(cluster.ca_file), **login})

    def call(user: str, method: str, path: str, body: object = None) -> Any:
        login = cluster.admin if user == "admin" else basic(user)
        return json.load(cluster.open(login, method, f"/registry{path}", body))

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

    part = {"schema": record("a")}
    secret = call("admin", "POST", "/subjects/part/versions", part)["id"]
    user = {"schema": '["R"]', "references": [{"name": "R", "subject": "part", "version": 1}]}
    for who, method, path, body in [
        ("reader", "POST", "/subjects/avro-value/versions", part),
        ("writer", "DELETE", "/subjects/avro-value", None),
        ("writer", "PUT", "/config/avro-value", {"compatibility": "NONE"}),
        ("writer", "GET", f"/schemas/ids/{secret}", None),
        ("writer", "POST", "/subjects/part", part),
        ("writer", "POST", "/subjects/avro-key/versions", user),
    ]:
        equal((path, call(who, method, path, body)["error_code"]), (path, 40301))
    equal(call("reader", "GET", "/subjects"), [f"{log}-value" for log in SCHEMAS])
    call("admin", "POST", "/subjects/avro-key/versions", user)
    equal(call("reader", "GET", "/subjects/part/versions/1")["id"], secret)
    equal(call("writer", "POST", "/subjects/part/versions", part)["id"], secret)
    equal(call("reader", "GET", "/subjects/part/versions")["error_code"], 40301)

    cluster.add_user("team", "--produce --log avro-* --log json")
    cluster.run("grant", "team", "--deny", "--operation=write", "--subject=json-key")
    for subject in ["avro-key", "json-key"]:
        equal(call("team", "POST", f"/subjects/{subject}/versions", part)["error_code"], 40301)
    equal(call("team", "POST", "/subjects/avro-2-key/versions", part)["id"], secret)
    cluster.run("grant", "writer", "--consume", "--log=avro")
    cluster.run("revoke", "writer", "--produce", *logs.split())
    equal(call("writer", "GET", "/subjects"), ["avro-key", "avro-value"])
    query = (
        "SELECT count(*) FROM __audit WHERE principal = 'User:writer' AND operation = 'register'"
    )
    eventually(lambda: cluster.audit(query), ["3"].__eq__, "the audit log")
