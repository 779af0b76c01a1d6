"""A program has only the rights of `Program:NAME`, and a prompt only those of its user."""

import json
from pathlib import Path

from scenario.checks import equal, eventually
from scenario.site import Site

from .cluster import Cluster, basic

OTHER = """
(defactor till [total] (receive :total -> (reply total) [:add n] -> (recur (+ total n))))
(register :till (spawn till 0))
"""
# Each function, its body, and the grant that it needs.
EFFECTS = {
    "write": ("(append-record :output {:value 1})", "--operation write --log output"),
    "get-one": ('(get-record :input "k")', "--operation read --log input"),
    "read-all": ("(read :input)", "--operation read --log input"),
    "ask": ('(query "SELECT count(*) AS n FROM input")', "--operation read --log input"),
    "ask-nodes": ('(query "SELECT name FROM sys.nodes")', "--operation describe --cluster"),
    "count-up": ("(next-counter :tickets)", "--operation write,create --counter tickets"),
    "peek": ("(counter-value :tickets)", "--operation describe --counter tickets"),
    "tell": ('(send "secret/till" [:add 0])', "--operation write --actor secret/till"),
    "tell-later": (
        '(send-after 1 "secret/till" [:add 0])',
        "--operation write --actor secret/till",
    ),
    "call-other": ('(call "secret/till" :total)', "--operation write --actor secret/*"),
    "fetch": ("(call (actor :payer 1) :pay)", "--operation write --service 127.0.0.1"),
}
OWN = """
(defactor payer [n] :durable true
  (init [] 0)
  (receive
    :pay -> (do (http/request {:url "http://127.0.0.1:1/"} :paid) (reply n))
    [:paid _] -> (recur n)))
(defactor echo [] (receive :ping -> (reply :pong)))
(register :echo (spawn echo))
(defn own [] (call :echo :ping))
(defn look [] (str (find-actors "*") (find-actors {:kind :partition}) (whereis "secret/till") (query "SELECT name FROM sys.logs")))
(defproc commit-write [] (append-record :output {:value 2}))
(deftrigger copy :on :input :on-fault :skip [record] (append-record :copies {:value (:value record)}))
"""


def effects_need_rights(site: Site) -> None:
    cluster = Cluster(site, 3, outbound_hosts="127.0.0.1:1").start()
    for log in ("input", "output", "copies", "secret"):
        cluster.run("log", "create", log)
    cluster.run("produce", "input", stdin="a\nb\n")
    Path("secret.ba").write_text(OTHER)
    cluster.run("batuta", "deploy", "secret.ba")
    Path("shop.ba").write_text(
        OWN + "\n".join(f"(defn {name} [] {body})" for name, (body, _) in EFFECTS.items())
    )
    deployed = cluster.try_run("batuta", "deploy", "shop.ba")
    assert deployed.returncode == 0, deployed

    def call(function: str, host: str = "10.0.0.1") -> tuple[int, str]:
        response = cluster.open(
            cluster.admin, "POST", f"/v1/programs/shop/call/{function}", {}, host
        )
        return response.status, response.read().decode()

    for node in cluster.pyramids:
        eventually(lambda: call("own", node.host), (200, '"pong"').__eq__, "a call of an own actor")
        status, seen = call("look", node.host)
        assert status == 200 and "shop/echo" in seen and "secret" not in seen, seen
        for function in [*EFFECTS, "commit-write"]:
            if function == "fetch":
                assert call(function, node.host)[0] != 200
            else:
                assert "Program:shop may not" in call(function, node.host)[1], (
                    function,
                    call(function, node.host),
                )
    equal(cluster.sql("SELECT count(*) FROM output"), ["0"])
    equal(cluster.sql("SELECT name FROM sys.counters"), [])
    for function, (_, grant) in EFFECTS.items():
        cluster.run("grant", "Program:shop", *grant.split())
        eventually(lambda: call(function), lambda answer: answer[0] == 200, function)
        cluster.run("revoke", "Program:shop", *grant.split())
    check_hidden_trigger(cluster)
    check_trigger(cluster, deployed.stderr)
    check_prompt(cluster)


def check_hidden_trigger(cluster: Cluster) -> None:
    """A trigger shows nothing of a log that neither the user nor the program may describe."""
    cluster.add_user("deployer", "--operation alter --program shop")
    equal(json.load(cluster.open(basic("deployer"), "GET", "/v1/triggers")), {"triggers": []})
    reset = {"name": "shop/copy", "to": "end"}
    equal(cluster.open(basic("deployer"), "POST", "/v1/triggers/reset", reset).status, 404)


def check_trigger(cluster: Cluster, advice: str) -> None:
    """A denied trigger waits, and skips nothing."""

    def wait_for_denial(text: str) -> None:
        eventually(lambda: cluster.get("/v1/triggers"), lambda listed: text in str(listed), text)

    cluster.run("produce", "input", stdin="c\n")
    wait_for_denial("may not read log 'input'")
    read, *writes = [
        line.split()[1:] for line in advice.splitlines() if line.startswith("  pyralog grant")
    ]
    cluster.run(*read)
    wait_for_denial("may not write log 'copies'")
    for write in writes:
        cluster.run(*write)
    eventually(
        lambda: cluster.sql("SELECT text(_value) FROM copies"), ["a", "b", "c"].__eq__, "the copies"
    )


def check_prompt(cluster: Cluster) -> None:
    for user in ("author", "other"):
        cluster.add_user(user, "--operation alter --program mine")
    prompt = cluster.open(basic("author"), "POST", "/v1/prompts")
    path = f"/v1/prompts/{json.loads(prompt.readline())['prompt']}"
    form = {"sources": [{"name": "input", "text": "(read :input)"}]}
    assert b"User:author may not read" in cluster.open(basic("author"), "POST", path, form).read()
    equal(cluster.open(basic("other"), "POST", path, form).status, 404)
    cluster.run("grant", "author", "--consume", "--log=input")
    assert b":offset" in cluster.open(basic("author"), "POST", path, form).read()
