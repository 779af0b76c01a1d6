"""A partition goes back to an older copy of its node, while its producers and groups go on."""

import shutil
from collections.abc import Callable
from contextlib import closing, suppress

from confluent_kafka import Consumer, KafkaException, TopicPartition
from nodes import TIMEOUT_S
from scenario.checks import equal, eventually, note
from scenario.site import Site
from tiering import kafka
from tiering.cluster import Cluster
from tiering.log import Log
from tiering.servers.folder import Folder

from .clients import read_all, settings
from .known_log import KnownLog, Writer


class OlderCopy:
    """A copy of the node that has the only replica of a log."""

    def __init__(self, log: KnownLog, node: str | None = None) -> None:
        self.log, self.node = log, log.cluster.pyramids[node or log.leader()]
        self.folder = self.node.data.with_suffix(".older")
        self.node.stop()
        shutil.copytree(self.node.data, self.folder)
        log.cluster.start(self.node.name)

    def kill_node(self) -> None:
        self.log.cluster.kill(self.node.name)

    def restore(self) -> None:
        self.kill_node()
        shutil.rmtree(self.node.data)
        shutil.move(self.folder, self.node.data)
        self.log.cluster.start_restored(self.node.name)


def single_replica(site: Site, pyramids: int) -> KnownLog:
    cluster = Cluster(site, None, pyramids)
    return KnownLog(cluster, "events").create({}, replication_factor=1)


def keys(log: KnownLog) -> list[str]:
    """The keys of the committed records, when no transaction is open. Fetch and SQL agree."""
    query = f"SELECT stable = high FROM sys.partitions WHERE log = '{log.name}'"
    eventually(lambda: log.cluster.sql(query), ["true"].__eq__, "the end of all transactions")
    values = [one.value for one in read_all(log.cluster.bootstrap(), [log.name], 1)]
    equal(log.cluster.sql(f"SELECT _value FROM {log.name} ORDER BY _offset"), values)
    return [value.split("-")[0] for value in values]


def a_lost_abort_stays_an_abort(pyramids: int, site: Site) -> None:
    """With one Pyramid, the coordinator goes back too."""
    log = single_replica(site, pyramids)
    writer = Writer(log, "teller")
    writer.write("kept").commit()
    writer.write("aborted")
    older = OlderCopy(log)
    writer.abort()
    older.restore()
    expected = ["kept"]
    try:
        writer.producer.begin_transaction()
        writer.producer.produce(log.name, "next")
        writer.commit()
        expected.append("next")
    except KafkaException as error:
        note(f"the producer is stopped: {error}")
    Writer(log, "teller").write("last").commit()
    equal(keys(log), [*expected, "last"])


def a_decided_commit_ends_only_its_own_records(site: Site) -> None:
    """The marker of each commit waits for the node. Only one producer has aborted since the copy."""
    log = single_replica(site, 3)
    steady, unsteady = Writer(log, "steady"), Writer(log, "unsteady")
    steady.write("aborted").abort()
    note("an abort in another log does not count")
    steady.log = KnownLog(log.cluster, "other").create({})
    steady.write("elsewhere").abort()
    steady.log = log
    steady.write("committed")
    unsteady.write("aborted")
    older = OlderCopy(log)
    unsteady.abort()
    unsteady.write("lost")
    Log(log.cluster, "__groups").wait_in_sync()
    older.kill_node()
    steady.commit()
    unsteady.commit()
    older.restore()
    equal(keys(log), ["committed"])


def a_later_transaction_is_not_interrupted(site: Site) -> None:
    """It begins before the start of the log, which has no record from before the recovery."""
    log = single_replica(site, 1)
    log.write("old")
    OlderCopy(log).restore()
    writer = Writer(log, "teller").write("deleted", "kept")
    kafka.delete_records(log.cluster, log.name, 2)
    log.cluster.restart()
    writer.write("last").commit()
    equal(keys(log), ["kept", "last"])


def committed_offset(log: KnownLog, group: str, timeout_s: float = TIMEOUT_S) -> int:
    with closing(Consumer({**settings(log.cluster.bootstrap()), "group.id": group})) as consumer:
        return int(consumer.committed([TopicPartition(log.name, 0)], timeout_s)[0].offset)


def groups_skip_no_new_record(site: Site) -> None:
    log = single_replica(site, 3)
    log.write("old", "old")
    older = OlderCopy(log)
    log.write("lost", "lost", "lost")
    kafka.commit(log.cluster, log.name, "ahead", 5)
    kafka.commit(log.cluster, log.name, "behind", 1)
    older.restore()
    log.write(*["new"] * 5)
    equal([committed_offset(log, group) for group in ["ahead", "behind"]], [2, 1])
    assert "a group has read records that are lost" in older.node.log.read_text()

    note("a later start changes no offset")
    kafka.commit(log.cluster, log.name, "ahead", 7)
    log.cluster.restart()
    log.write("later")
    equal(committed_offset(log, "ahead"), 7)


def check_held_back(request: Callable[[], object]) -> None:
    try:
        answer = request()
    except KafkaException as error:
        note(f"the request is held back: {error}")
    else:
        raise AssertionError(f"the coordinator has answered with {answer}")


def logs_on_two_nodes(cluster: Cluster) -> tuple[KnownLog, KnownLog]:
    """pyramid-1 has the only copies of __groups and the first log, and pyramid-2 has the second."""
    home = KnownLog(cluster, "home").create({})
    kafka.commit(cluster, home.name, "ahead", 1)
    cluster.add_pyramids(1)
    logs = (KnownLog(cluster, f"log{at}").create({}, replication_factor=1) for at in range(6))
    return home, next(it for it in logs if it.leader() == "pyramid-2")


def a_second_loss_brings_no_lost_offset_back(site: Site) -> None:
    home, log = logs_on_two_nodes(cluster := Cluster(site, None))
    log.write("old")
    older = OlderCopy(log)
    log.write("lost", "lost")
    kafka.commit(cluster, log.name, "ahead", 3)
    older_groups = OlderCopy(home)
    note("only the older copy of the coordinator has the lost offset")
    kafka.commit(cluster, log.name, "ahead", 0)
    older.restore()
    log.write(*["new"] * 5)
    older_groups.restore()
    equal(committed_offset(log, "ahead"), 1)

    note("the same offset is right if it was committed after the loss")
    kafka.commit(cluster, log.name, "ahead", 3)
    OlderCopy(home).restore()
    equal(committed_offset(log, "ahead"), 3)


def the_newest_uploads_bring_no_lost_offset_back(site: Site) -> None:
    """The coordinator never returns, so the bucket has its lost offset beside the new records."""
    _, log = logs_on_two_nodes(old := Cluster(site, store := Folder(site.folder)))
    log.write("old")
    older = OlderCopy(log)
    log.write("lost", "lost")
    kafka.commit(old, log.name, "ahead", 3)
    old.run("backup", "now")
    old.kill("pyramid-1")
    older.restore()
    old.run("log", "cut-backup", log.name, "--accept-data-loss")
    log.write(*["new"] * 5)
    log.wait_backup(lambda one: one["uploaded_end"] == 6, "the upload of the new records")
    old.destroy()
    log.cluster = Cluster(site, store)
    log.cluster.run("restore", "--from", old.id, "--newest")
    equal((keys(log), committed_offset(log, "ahead")), (["old", *["new"] * 5], 1))


def a_coordinator_applies_the_recoveries_that_it_has_missed(site: Site) -> None:
    home, log = logs_on_two_nodes(cluster := Cluster(site, None))
    older = OlderCopy(log)
    log.write("lost", "lost", "lost")
    kafka.commit(cluster, log.name, "ahead", 3)
    writer = Writer(log, "teller").write("debit")
    writer.log = home
    writer.write("credit")
    cluster.kill("pyramid-1")
    older.restore()
    note("the next start comes before the leader has given up on the coordinator")
    older.node.stop()
    cluster.start("pyramid-2")
    log.write(*["new"] * 5)
    OlderCopy(log).restore()
    log.write("newer")

    note("the coordinator returns with its old directory")
    cluster.obelisk.kill()
    cluster.kill("pyramid-2")
    cluster.start("pyramid-1")
    equal(committed_offset(home, "ahead"), 1)
    check_held_back(lambda: committed_offset(log, "ahead", 2))
    cluster.start("pyramid-2")
    check_held_back(lambda: writer.producer.commit_transaction(3))
    check_held_back(lambda: committed_offset(log, "ahead", 2))

    note("it needs the Obelisk, but not the leader")
    cluster.kill("pyramid-2")
    cluster.obelisk.start()
    equal(committed_offset(log, "ahead"), 0)
    kafka.commit(cluster, log.name, "ahead", 6)
    cluster.start("pyramid-2")
    cluster.restart()
    equal(committed_offset(log, "ahead"), 6)
    equal(keys(home), [])


def a_restored_log_ends_no_other_transaction(site: Site) -> None:
    cluster = Cluster(site, Folder(site.folder))
    log, other = (KnownLog(cluster, name).create({}) for name in ["events", "other"])
    writer = Writer(log, "teller").write("open")
    other.write("old")
    cluster.run("log", "restore", other.name, "--as", "restored")
    KnownLog(cluster, "restored").write("new")
    note("a later transaction outlasts the deletion of the original too")
    later = Writer(other, "later").write("deleted")
    other.delete()
    cluster.restart()
    writer.commit()
    later.commit()
    equal(keys(log), ["open"])


def a_transaction_that_lost_all_its_records_aborts(site: Site) -> None:
    """The copy is older than the first record of the transaction."""
    debits = single_replica(site, 3)
    credits = KnownLog(debits.cluster, "credits").create({})
    writer = Writer(debits, "teller")
    debits.write("old")
    older = OlderCopy(debits)
    writer.write("debit")
    writer.log = credits
    writer.write("credit")
    older.restore()
    debits.write("new")
    with suppress(KafkaException):
        writer.commit()
    equal((keys(debits), keys(credits)), (["old", "new"], []))


def a_log_that_the_copy_lacks_has_lost_its_records(site: Site) -> None:
    credits = KnownLog(cluster := Cluster(site, None, 3), "credits").create({})
    writer = Writer(credits, "teller")
    copies = {name: OlderCopy(credits, name) for name in cluster.pyramids}
    debits = KnownLog(cluster, "debits").create({}, replication_factor=1)
    debits.write("lost")
    kafka.commit(cluster, debits.name, "ahead", 1)
    writer.write("credit")
    writer.log = debits
    writer.write("debit")
    Log(cluster, "__groups").wait_in_sync()
    copies[debits.leader()].restore()
    debits.write("new")
    equal(committed_offset(debits, "ahead"), 0)
    equal((keys(debits), keys(credits)), (["new"], []))
