"""A single restored log has each transaction whole or not at all."""

import json
from contextlib import suppress

from confluent_kafka import KafkaException
from nodes import TIMEOUT_S
from scenario.checks import equal, eventually
from scenario.site import Site
from tiering.cluster import Cluster
from tiering.log import BACKED_UP, TIERED, Log
from tiering.scenarios.restore_log import next_second
from tiering.servers.folder import Folder

from .background import repeating
from .clients import repeat, transactional_producer
from .known_log import KnownLog
from .recoveries import OlderCopy

SCHEMA = "--schema=amount BIGINT"


class Teller:
    """A transfer has its debit in partition 0, and its credit in partition 1."""

    def __init__(self, cluster: Cluster, log: str, name: str) -> None:
        self.log, self.producer = log, transactional_producer(cluster.bootstrap(), name)
        self.producer.list_topics(log, TIMEOUT_S)

    def book(self, partition: int, amount: int) -> None:
        self.producer.produce(self.log, json.dumps({"amount": amount}), partition=partition)
        equal(self.producer.flush(TIMEOUT_S), 0)

    def begin(self) -> None:
        self.producer.begin_transaction()
        self.book(0, -5)

    def finish(self) -> None:
        self.book(1, 5)
        repeat(self.producer.commit_transaction)

    def transfer(self) -> None:
        self.begin()
        self.finish()


def create(cluster: Cluster, name: str, settings: dict[str, str]) -> None:
    flags = [f"--set={key}={value}" for key, value in settings.items()]
    cluster.run("log", "create", name, "--partitions=2", SCHEMA, *flags)
    Log(cluster, name).wait_in_sync()


def totals(cluster: Cluster, log: str) -> list[int]:
    """The number of records, and their sum."""
    row = cluster.sql(f"SELECT count(*), coalesce(sum(amount), 0) FROM {log}")[0]
    return [int(field) for field in row.split(",")]


def commits_behind_an_open_transaction_return(site: Site) -> None:
    cluster = Cluster(site, Folder(site.folder), 3, tier_interval="1h")
    for name, settings in [("plain", BACKED_UP), ("tiered", TIERED)]:
        create(cluster, name, settings)
        teller = Teller(cluster, name, f"quick-{name}")
        teller.transfer()
        (slow := Teller(cluster, name, f"slow-{name}")).begin()
        for _ in range(10):
            teller.transfer()
        # The second deletion finds a log whose transactions are all in its restored records.
        for _ in range(2):
            deleted = cluster.run_once("log", "delete", name)
            equal((deleted.returncode, deleted.stderr), (0, ""))
            cluster.run("log", "restore", name)
            equal(totals(cluster, name), [22, 0])
        cluster.run("backup", "verify", name)
        repeat(slow.producer.abort_transaction)


def a_busy_log_is_restored_whole(site: Site) -> None:
    cluster = Cluster(site, Folder(site.folder), 3, tier_interval="1h")
    create(cluster, "busy", BACKED_UP)
    with repeating(0, *(Teller(cluster, "busy", name).transfer for name in "abc")):
        for name in ["first", "second", "third"]:
            before = eventually(lambda: totals(cluster, "busy")[0], bool, "a transfer")
            cluster.run("log", "restore", "busy", "--as", name)
            count, total = totals(cluster, name)
            assert count >= before and total == 0, (before, count, total)


def a_time_within_a_transaction_takes_a_point(site: Site) -> None:
    old = Cluster(site, store := Folder(site.folder), tier_interval="1h")
    create(old, "transfers", BACKED_UP)
    teller, restore = Teller(old, "transfers", "teller"), ["log", "restore", "transfers"]
    teller.transfer()
    early = next_second(old)
    old.run("backup", "now")
    teller.begin()
    within = next_second(old)
    teller.finish()

    said = old.run_once(*restore, "--as=whole", "--until", within).stderr
    assert "restoring the point of" in said and "only --newest takes" in said, said
    equal(totals(old, "whole"), [2, 0])
    old.run(*restore, "--as=torn", "--until", within, "--newest")
    equal(totals(old, "torn"), [3, -5])
    refused = old.run_once(*restore, "--as=none", "--until", early)
    assert refused.returncode and "no restore point has it" in refused.stderr, refused

    # Only the credit is uploaded, because an open transaction precedes the debit.
    Teller(old, "transfers", "slow").begin()
    teller.transfer()
    old.run(*restore, "--as=current")
    equal(totals(old, "current"), [6, 0])
    old.destroy()
    new = Cluster(site, store)
    new.run(*restore, "--from", old.id)
    equal(totals(new, "transfers"), [2, 0])


def no_transaction_spans_a_restore(site: Site) -> None:
    cluster = Cluster(site, Folder(site.folder), tier_interval="1h")
    create(cluster, "transfers", BACKED_UP)
    teller = Teller(cluster, "transfers", "teller")
    teller.begin()
    cluster.run("log", "delete", "transfers")
    cluster.run("log", "restore", "transfers")
    with suppress(KafkaException):
        teller.finish()
    equal(totals(cluster, "transfers"), [0, 0])


def lost_records_hide_no_new_ones(site: Site) -> None:
    """The bucket has lost records at the offsets of the new ones."""
    cluster = Cluster(site, Folder(site.folder), tier_interval="1h")
    create(cluster, "transfers", BACKED_UP)
    diverged = KnownLog(cluster, "diverged").create(BACKED_UP)
    older = OlderCopy(diverged)
    diverged.write("lost", "lost")
    teller = Teller(cluster, "transfers", "first")
    for _ in range(5):
        teller.transfer()
    next_second(cluster)
    cluster.run("backup", "now")
    older.restore()
    diverged.write("new")
    assert "cannot bring" in cluster.run_once("log", "delete", diverged.name).stderr

    cluster.run("log", "cut-backup", "transfers", "--accept-data-loss")
    teller = Teller(cluster, "transfers", "second")
    next_second(cluster)
    teller.begin()
    within = next_second(cluster)
    teller.finish()
    restore = ["log", "restore", "transfers", "--as=whole", "--until"]
    refusal = cluster.run_once(*restore, within).stderr
    assert "its backup was cut" in refusal, refusal
    cluster.run(*restore, refusal.split("--until ")[1].split()[0])
    equal(list(totals(cluster, "whole")), [10, 0])
