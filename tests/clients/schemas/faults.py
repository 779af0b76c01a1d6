"""Invariant SCHEMA under kills, pauses and restores."""

import json
import random
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from http.client import HTTPException
from typing import Any

from scenario.checks import equal, eventually
from scenario.site import Site
from tiering.cluster import Cluster
from tiering.log import Log
from tiering.servers.folder import Folder

from .registry import ask, call, framed, record, register, write

SUBJECTS = 5


def kills_give_no_id_twice(registrations: int, kills: int, site: Site) -> None:
    cluster, chance = Cluster(site, None, pyramids=3), random.Random(site.seed)
    nodes, kills_done = list(cluster.pyramids.values()), [0]

    def on_any_node(method: str, path: str, body: object = None) -> Any:
        def attempt() -> tuple[int, Any]:
            try:
                return call(chance.choice(nodes), method, path, body)
            except (OSError, HTTPException):
                return 503, None

        status, answer = eventually(attempt, lambda it: it[0] != 503, path)
        assert status == 200, (path, answer)
        return answer

    def register_one(number: int) -> tuple[int, str, int]:
        while number > registrations * (kills_done[0] + 1) // kills:
            time.sleep(0.01)
        subject, schema = f"s{number % SUBJECTS}", record(f"f{number}")
        answer = on_any_node("POST", f"/subjects/{subject}/versions", {"schema": schema})
        found = on_any_node("GET", f"/schemas/ids/{answer['id']}")["schema"]
        equal(json.loads(found), json.loads(schema))
        return answer["id"], subject, answer["version"]

    with ThreadPoolExecutor(24) as pool:
        pending = [pool.submit(register_one, number) for number in range(registrations)]
        try:
            for kills_done[0] in range(kills):
                pending[registrations * kills_done[0] // kills + 5].result()
                cluster.kill(name := Log(cluster, "_schemas").leader())
                time.sleep(chance.uniform(0, 2))
                cluster.start(name)
        finally:
            kills_done[0] = kills
        acknowledged = sorted(it.result() for it in pending)
    equal([it[0] for it in acknowledged], list(range(1, registrations + 1)))
    listed = [(it["id"], it["subject"], it["version"]) for it in ask(cluster, "GET", "/schemas")]
    equal(sorted(listed), acknowledged)
    equal(cluster.sql('SELECT count(*) FROM "_schemas"'), [str(registrations)])


def a_node_without_the_log_never_answers_404(site: Site) -> None:
    cluster = Cluster(site, None, pyramids=3)
    known = register(cluster, "s", record("a"))
    Log(cluster, "_schemas").wait_in_sync()
    leader = Log(cluster, "_schemas").leader()
    stale, other = (node for name, node in cluster.pyramids.items() if name != leader)
    equal(call(stale, "GET", "/subjects"), (200, ["s"]))
    cluster.pause(stale.name)
    later = register(cluster, "s", record("b"))
    cluster.kill(leader)
    cluster.kill(other.name)
    cluster.resume(stale.name)
    equal(call(stale, "GET", f"/schemas/ids/{known}")[0], 200)
    equal(call(stale, "POST", "/subjects/s/versions", {"schema": record("a")})[1]["id"], known)
    equal(call(stale, "GET", f"/schemas/ids/{later}")[0], 503)
    cluster.start(leader, other.name)
    equal(ask(cluster, "GET", f"/schemas/ids/{later}")["id"], later)


def a_restore_reuses_no_id(site: Site) -> None:
    old = Cluster(site, store := Folder(site.folder), tier_interval="1h")
    first = register(old, "orders-value", record("a"))
    Log(old, "orders").create({})
    write(old, "orders", framed(first, 1))
    old.run("backup", "now")
    time.sleep(0.01)
    before = datetime.now(UTC).isoformat()
    lost = register(old, "orders-value", record("b"))
    Log(old, "_schemas").wait_backup(
        lambda it: it["uploaded_end"] == 2, "an upload without a command"
    )
    old.destroy()

    new = Cluster(site, store)
    new.run("restore", "--from", old.id)
    equal(ask(new, "GET", f"/schemas/ids/{lost}")["id"], lost)
    of_first_attempt = register(new, "orders-value", record("d"))
    new.destroy()
    new = Cluster(site, store)
    new.run("restore", "--from", old.id, f"--until={before}")
    later = register(new, "orders-value", record("c"))
    assert later != of_first_attempt
    # A producer that has kept running still has the lost id.
    write(new, "orders", framed(lost, 2), framed(later, 3))
    query = "SELECT _value ->> 'a', _value ->> 'b', _value ->> 'c' FROM orders ORDER BY _offset"
    equal(new.sql(query), ["1,,", ",,", ",,3"])

    other = Cluster(site, store)
    register(other, "other-value", record("other"))
    restore = ["log", "restore", "orders", "--from", old.id]
    assert "schemas-differ" in other.run_once(*restore).stderr
    other.run(*restore, "--accept-other-schemas")
    empty = Cluster(site, store)
    empty.run("log", "restore", "_schemas", "--from", old.id, "--newest")
    empty.run(*restore)
    equal(empty.sql(query), ["1,,"])
    twin = Cluster(site, store)
    twin.run("log", "restore", "_schemas", "--from", old.id, "--newest")
    ids = [register(it, "g-value", record("g")) for it in [twin, empty]]
    assert ids[0] != ids[1], ids

    without = Cluster(site, store)
    without.run(*restore)
    refused = without.run_once("log", "restore", "_schemas", "--from", new.id)
    assert "schemas-differ" in refused.stderr
    assert register(without, "orders-value", record("c")) > lost
    equal(without.sql(query), [",,"])
    # The registry that follows a deleted one, in this cluster and in its restore.
    last = register(without, "orders-value", record("d"))
    without.run("schema", "release")
    without.run("log", "delete", "_schemas")
    without.run("backup", "now")
    assert register(without, "orders-value", record("e")) > last
    without.destroy()
    again = Cluster(site, store)
    again.run("restore", "--from", without.id)
    assert last < register(again, "orders-value", record("f")) < 2**30
