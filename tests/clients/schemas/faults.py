"""Invariant SCHEMA under kills."""

import json
import random
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException
from typing import Any

from scenario.checks import equal, eventually
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.site import Site

from .registry import call, record

SUBJECTS = 5


def kills_give_no_id_twice(registrations: int, kills: int, site: Site) -> None:
    cluster, chance = Cluster(site, 3).start(), random.Random(site.seed)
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

    with cluster.expecting_outages(), ThreadPoolExecutor(24) as pool:
        pending = [pool.submit(register_one, number) for number in range(registrations)]
        try:
            for kills_done[0] in range(kills):
                pending[registrations * kills_done[0] // kills + 5].result()
                cluster.kill(name := Log(cluster, "_schemas").leader())
                time.sleep(chance.uniform(0, 2))
                cluster.start_pyramids(name)
        finally:
            kills_done[0] = kills
        acknowledged = sorted(it.result() for it in pending)
    equal([it[0] for it in acknowledged], list(range(1, registrations + 1)))
    listed = [(it["id"], it["subject"], it["version"]) for it in on_any_node("GET", "/schemas")]
    equal(sorted(listed), acknowledged)
    Log(cluster, "_schemas").wait_in_sync()
    equal(cluster.sql('SELECT count(*) FROM "_schemas"'), [str(registrations)])
