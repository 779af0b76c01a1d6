"""A cluster loses all disks, and a new cluster continues its work from the bucket."""

import subprocess

from nodes import TIMEOUT_S
from scenario.checks import equal, equal_lines, eventually
from scenario.site import Site

from .. import kafka
from ..cluster import EXIT_RETRY, Cluster
from ..known_log import KnownLog
from ..log import BACKED_UP, TIERED, Log
from ..servers.proxy import Once, Proxy
from ..servers.web import Response, send

PROGRAM = """
(deftrigger numbering :on :rides :state 0 [seen record]
  (append-record :numbers {:key (:key record) :value seen})
  (+ seen 1))

(defactor account [balance] :durable true
  (init [] 0)
  (receive [:add cents] -> (do (reply (+ balance cents)) (recur (+ balance cents)))))
"""


def deposit(cluster: Cluster, cents: int) -> int:
    """Returns the balance. The amount is the idempotency key, so a repetition has no effect."""

    def attempt() -> Response:
        address, body = cluster.running()[0].http, f'["add", {cents}]'.encode()
        headers = {"idempotency-key": str(cents)}
        return send(address, "POST", "/v1/actors/bank.account/ada", body, headers)

    return int(eventually(attempt, lambda response: response.status == 200, "a deposit").body)


def ticket(cluster: Cluster) -> int:
    return int(cluster.request("POST", "/v1/counters/tickets", {})[0]["first"])


def check_trigger(rides: KnownLog) -> None:
    numbers = Log(rides.cluster, "numbers")
    outputs = eventually(numbers.read, lambda found: len(found) >= rides.end, "the trigger")
    expected = [f"key-{offset} {offset}" for offset in range(rides.end)]
    equal_lines([f"{one['key']} {one['value']}" for one in outputs], expected)


def commit_past_the_backup(proxy: Proxy, log: KnownLog, group: str) -> None:
    """The bucket gets the committed offset, but not the records before it."""
    prefix = log.prefix
    proxy.fault = lambda call, forward: None if call.matches("PUT", prefix) else forward()
    log.write(50)
    kafka.commit(log.cluster, log.name, group, log.end)
    Log(log.cluster, "__groups").wait_uploaded()
    del log.records[-50:]


def restore_with_kills(proxy: Proxy, new: Cluster, log: KnownLog) -> None:
    """Kills the node that copies the last object of a log, and again when it reads that object."""
    prefix = log.prefix.replace(log.cluster.id, new.id) + "objects/"
    # The copy of an object has another manifest number before the first dash.
    ending = log.cluster.objects(log.prefix + "objects/")[-1].rpartition("/")[2].partition("-")[2]

    def kill_at(verb: str) -> Once:
        proxy.fault = once = Once(
            lambda call: call.matches(verb, prefix) and call.name.endswith(ending),
            lambda call, _: new.kill(call.node),
        )
        return once

    copying, words = kill_at("COPY"), ["restore", "--from", log.cluster.id, "--newest"]
    command = subprocess.Popen(new.command(*words), stdout=subprocess.DEVNULL)
    killed = copying.wait_ended().node
    reading = kill_at("GET")
    new.pyramids[killed].spawn()
    new.start(reading.wait_ended().node)
    if command.wait(2 * TIMEOUT_S) != 0:
        equal(command.returncode, EXIT_RETRY)
        new.run(*words)


def all_disks_lost(site: Site) -> None:
    proxy = Proxy(site.folder)
    old = Cluster(site, proxy, 3)
    rides = KnownLog(old, "rides").create(TIERED)
    orders = KnownLog(old, "orders").create(BACKED_UP)
    Log(old, "numbers").create({})
    for log in [rides, orders] * 2:
        log.write(200)
        log.wait_uploaded()
    rides.wait_cold()
    old.request("PUT", "/v1/programs/bank", {"sources": [{"name": "bank.ba", "text": PROGRAM}]})
    check_trigger(rides)
    equal(deposit(old, 70), 70)
    kafka.commit(old, "rides", "behind", 100)
    old.run("counter", "create", "tickets")
    old.run("cluster", "set", "copy_rate=77MB")
    old.run("backup", "now")
    last_ticket = ticket(old)
    commit_past_the_backup(proxy, orders, "ahead")
    old.destroy()

    new = Cluster(site, proxy, 3)
    backup = proxy.store.below(old.prefix)
    assert old.id in new.run("backup", "list")
    restore_with_kills(proxy, new, orders)
    rides, orders = rides.expect_as("rides", new), orders.expect_as("orders", new)
    for log in [rides, orders]:
        equal(len(log.partitions()[0]["replicas"]), 3)
        log.check()
        log.write(100)
    equal(kafka.consume_in_group(new, "rides", "behind", 400), list(range(100, 500)))
    equal(kafka.consume_in_group(new, "orders", "ahead", 100), list(range(400, 500)))
    assert ticket(new) > max(last_ticket, 2**32 - 1)
    equal(deposit(new, 70), 70)
    equal(deposit(new, 5), 75)
    check_trigger(rides)
    equal(new.get("/v1/cluster/settings")["copy_rate"], 77_000_000)

    # The new cluster has not changed the old backup, and does not need it any more.
    equal(proxy.store.below(old.prefix), backup)
    proxy.store.remove(old.prefix)
    new.run("backup", "now")
    new.run("backup", "verify")
    rides.wait_in_sync()
    new.kill(rides.leader())
    rides.leader()
    rides.check()
