"""Triggers after a restore in which their log is older than the actors."""

import shutil

from scenario.checks import equal, eventually
from scenario.site import Site

from ..cluster import Cluster
from ..known_log import KnownLog
from ..log import BACKED_UP, TIERED, Log
from ..servers.folder import Folder
from .positions import Shop

COPYING = "(deftrigger copy :on :rides [record] (append-record :copies {:value (:key record)}))"


class OlderBackup:
    """The backup of a log as it is now. Its later uploads will be lost."""

    def __init__(self, site: Site, store: Folder, log: Log) -> None:
        self.site, self.store, self.old = site, store, log.cluster
        self.folder, self.saved = store.root / log.prefix, log.cluster.folder / "older"
        self.old.run("backup", "now")
        shutil.copytree(self.folder, self.saved)

    def restore(self) -> Cluster:
        self.old.run("backup", "now")
        self.old.destroy()
        shutil.rmtree(self.folder)
        self.saved.rename(self.folder)
        new = Cluster(self.site, self.store)
        new.run("restore", "--from", self.old.id, "--newest")
        return new


def a_new_record_gets_its_own_call(site: Site) -> None:
    shop = Shop(old := Cluster(site, store := Folder(site.folder)))
    shop.open(BACKED_UP)
    shop.pay("a")
    shop.expect("a1")
    older = OlderBackup(site, store, shop.payments)
    shop.deploy(divisor=0)
    shop.pay("b")
    shop.wait_for("stopped", "trigger", "list")
    equal(old.sql("SELECT state ->> 'calls' FROM sys.durable_actors"), ["2"])

    shop = Shop(older.restore())
    shop.deploy()
    shop.pay("c")
    shop.expect("a1 c3")


def a_surviving_record_keeps_its_call(site: Site) -> None:
    shop = Shop(Cluster(site, store := Folder(site.folder)))
    shop.open(BACKED_UP)
    shop.deploy(divisor=0)
    shop.pay("a")
    shop.wait_for("stopped", "trigger", "list")

    shop = Shop(OlderBackup(site, store, shop.payments).restore())
    shop.pay("b")
    shop.deploy()
    shop.expect("a1 b2")


def a_loss_is_found_among_cold_records(site: Site) -> None:
    old = Cluster(site, store := Folder(site.folder))
    log = KnownLog(old, "rides").create(TIERED)
    Log(old, "copies").create(BACKED_UP)
    old.request("PUT", "/v1/programs/rides", {"sources": [{"name": "rides.ba", "text": COPYING}]})
    log.write(1)
    older, count = OlderBackup(site, store, log), "SELECT count(*) FROM copies"
    log.write(100)
    eventually(lambda: old.sql(count), ["101"].__eq__, "the first copies")
    old.run("trigger", "pause", "rides/copy")

    log.cluster = new = older.restore()
    del log.records[1:]
    log.write(400)
    log.wait_cold()
    assert log.backup("local_start") > 101
    new.run("trigger", "resume", "rides/copy")
    eventually(lambda: new.sql(count), ["501"].__eq__, "the copies of all new records")
    assert "has lost offsets 1 to 100" in new.run("batuta", "logs", "rides")
