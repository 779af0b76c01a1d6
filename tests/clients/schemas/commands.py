"""`pyralog schema`, as the manual has it."""

import json

from scenario.checks import equal
from scenario.site import Site
from tiering.cluster import Cluster

from . import protos
from .registry import record


def files_are_read_as_people_save_them(site: Site) -> None:
    cluster = Cluster(site, None)

    def save(name: str, text: str) -> str:
        return str(protos.save(site.folder, name, "\ufeff" + text.replace("\n", "\r\n")))

    def refusal(*words: str, code: int = 1) -> str:
        ended = cluster.run_once("schema", *words)
        equal(ended.returncode, code)
        return ended.stdout + ended.stderr

    order = save("shop/order.proto", protos.ORDER)
    assert "name its folder with -I" in refusal("add", "orders-value", order)
    save("common/place.proto", protos.PLACE)
    added = "common/place.proto: version 1, id 1\norders-value: version 1, id 2\n"
    equal([cluster.run("schema", "add", "orders-value", order) for _ in range(2)], [added] * 2)
    equal(cluster.run("schema", "show", "orders-value"), protos.ORDER)
    equal(cluster.run("schema", "check", "orders-value", order), "compatible\n")
    save("shop/order.proto", protos.ORDER.replace("uint64", "double"))
    assert "field 'shop.Order.total'" in refusal("check", "orders-value", order)
    save("shop/order.proto", protos.ORDER.replace("= 2;", "= ;"))
    assert "line 10 column 18" in refusal("add", "orders-value", order)

    part = save("part.avsc", f"// A part.\n{record('a')}")
    whole = save("whole.avsc", '{"type": "array",\n "items": "R"}')
    cluster.run("schema", "add", "part", part)
    assert "'R' is not defined" in refusal("add", "whole", whole)
    cluster.run("schema", "add", "whole", whole, "--reference=R=part")
    assert "line 2 column 2" in refusal("add", "x", save("x.json", '{"type": "object"\n "a": 1}'))
    assert "--type" in refusal("add", "x", save("x.txt", "{}"), code=2)
    equal(cluster.run("schema", "compatibility", "part", "--set=full"), "FULL\n")
    equal(cluster.run("schema", "delete", "whole"), "deleted the versions [1] of whole\n")
    refusal("show", "whole", code=3)
    listed = json.loads(cluster.run("schema", "list", "-ojson"))
    equal([it["subject"] for it in listed], ["common/place.proto", "orders-value", "part"])

    cluster.run("log", "create", "states", "--set=cleanup.policy=compact")
    cluster.run("schema", "add", "states-key", part)
    ended = cluster.run_once("schema", "add", "states-key", save("key.avsc", record("b")))
    assert "is compacted" in ended.stderr, ended
