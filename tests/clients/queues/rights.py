"""Share groups on a secure node."""

import json
from typing import Any

from scenario.checks import equal, eventually
from scenario.site import Site
from security.cluster import Cluster, basic


def each_letter_needs_the_rights_of_its_author(site: Site) -> None:
    cluster = Cluster(site).start()
    for log in "jobs", "secret", "dead":
        cluster.run("log", "create", log, "--partitions=1")
        cluster.open(cluster.admin, "POST", f"/v1/logs/{log}/records", {"value": log}).read()
    for user in "worker", "other", "owner":
        cluster.add_user(user, "--consume --log jobs --group g")
    cluster.run("grant", "owner", "--operation=alter-configs", "--group=g")

    def call(user: str, method: str, path: str, body: object = None) -> Any:
        login = cluster.admin if user == "admin" else basic(user)
        return json.load(cluster.open(login, method, f"/v1/groups/{path}", body))

    def code(user: str, method: str, path: str, body: object = None) -> str:
        return str(call(user, method, path, body).get("error", {}).get("code", "ok"))

    cluster.run("group", "create", "g", "--share")
    letters = {"settings": {"errors.deadletterqueue.topic.name": "dead"}}
    equal([code(user, "PATCH", "g", letters) for user in ["worker", "owner"]], ["forbidden"] * 2)
    cluster.run("grant", "owner", "--produce", "--log=dead")
    equal(code("owner", "PATCH", "g", letters), "ok")
    equal(
        [bool(call(it, "GET", "g")["share"]["settings"]) for it in ["worker", "owner"]],
        [False, True],
    )
    equal(code("worker", "POST", "g/take", {"log": "secret"}), "forbidden")
    equal(code("worker", "POST", "h/take", {"log": "jobs"}), "forbidden")

    def receipts(user: str, log: str) -> dict[str, list[str]]:
        return {"receipts": [call(user, "POST", "g/take", {"log": log})["records"][0]["receipt"]]}

    own = receipts("worker", "jobs")
    equal(
        [code(user, "POST", "g/reject", own) for user in ["other", "worker"]], ["lock-lost", "ok"]
    )
    # The owner may not read this log, so its record must not reach the owner's dead letters.
    equal(code("admin", "POST", "g/reject", receipts("admin", "secret")), "ok")

    def partitions(user: str) -> list[tuple[str, int, bool]]:
        found = call(user, "GET", "g")["share"]["partitions"]
        return [(it["log"], it["dead"], "may not read" in (it["problem"] or "")) for it in found]

    expected = [("jobs", 1, False), ("secret", 0, True)]
    eventually(lambda: partitions("admin"), lambda it: it == expected, "the letters")
    equal(partitions("worker"), expected[:1])
    cluster.run("grant", "owner", "--consume", "--log=secret")
    eventually(lambda: partitions("admin")[1], lambda it: it == ("secret", 1, False), "the letter")
    equal(code("worker", "POST", "g/retry", {}), "forbidden")
