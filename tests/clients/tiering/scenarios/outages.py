"""Stores that refuse a key, lack the bucket, or have archived its objects."""

from pathlib import Path

from scenario.checks import equal, eventually
from scenario.cluster import Cluster, error_of
from scenario.log import BACKED_UP, SEGMENT_BYTES, TIERED
from scenario.site import Site
from scenario.store import BUCKET, PREFIX, Store, write_key

from ..known_log import KnownLog
from ..servers import azure
from ..servers.gcs import Gcs
from ..servers.s3 import S3
from ..servers.service_account import ServiceAccount


def cold_log(cluster: Cluster) -> KnownLog:
    log = KnownLog(cluster, "rides").create(TIERED)
    log.write(400)
    log.wait_cold()
    return log


def check_local_work(log: KnownLog) -> None:
    """New records can be written and read, and stay on the disk although they are too many."""
    first = log.end
    log.write(400)
    # The retention of another log shows that a cleanup pass has run.
    control = KnownLog(log.cluster, f"control-{first}").create(BACKED_UP)
    control.write(200)
    log.wake_cleanup()
    control.alter({"retention.bytes": str(SEGMENT_BYTES)})
    eventually(control.partitions, lambda all_: all_[0]["start"], "a cleanup pass")
    assert log.backup("local_start") <= first, "records that the bucket lacks have left the disk"
    log.check_from(first)
    equal(log.read(f"from={first}&limit=1")[0]["value"], log.records[first].value)
    equal(log.value(f"key-{first}"), log.records[first].value)
    eventually(lambda: log.cluster.metric("errors"), bool, "the metric of errors")


def check_recovery(log: KnownLog) -> None:
    log.wait_cold()
    eventually(log.cluster.backup_errors, lambda errors: not errors, "the end of the errors")
    for name in ["errors", "lag_seconds"]:
        eventually(lambda: log.cluster.metric(name), lambda value: value == 0, name)
    log.check()
    log.verify()


def wrong_setting(site: Site, store: Store, key: str, value: str, causes: list[str]) -> None:
    cluster = Cluster(site, 1, store).start()
    log = cold_log(cluster)
    cluster.restart(**{key: value})
    check_local_work(log)
    cluster.wait_for_error("tier-unavailable", *causes)
    error = error_of(cluster.try_request("GET", f"{log.path}/records?from=0&limit=1"))
    equal(error.get("code"), "tier-unavailable")
    del cluster.settings[key]
    cluster.restart()
    check_recovery(log)


def wrong_gcs_key(site: Site) -> None:
    file = write_key(site.folder / "other", ServiceAccount().key_text())
    wrong_setting(site, Gcs(site.folder), "tier_key_file", file, ["key", "credentials"])


def wrong_azure_key(site: Site) -> None:
    file = write_key(site.folder / "other", azure.key_text(b"another made-up key"))
    wrong_setting(site, azure.Azure(site.folder), "tier_key_file", file, ["key", "credentials"])


def renewed_key(site: Site) -> None:
    store = azure.Azure(site.folder)
    cluster, file = Cluster(site, 1, store).start(), Path(store.key_file)
    log = cold_log(cluster)
    file.write_text("")
    cluster.wait_for_error("tier-unavailable", "the last key stays")
    log.verify()
    file.write_text(azure.key_text(b"another made-up key"))
    cluster.wait_for_error("tier-unavailable", "credentials")
    file.write_text(azure.key_text(azure.KEY))
    check_recovery(log)


def archived_object(site: Site) -> None:
    cluster = Cluster(site, 1, store := S3(site.folder)).start()
    log = cold_log(cluster)
    for name in cluster.objects(log.prefix + "objects/"):
        place = {"Bucket": BUCKET, "Key": name}
        store.client.copy_object(**place, CopySource=place, StorageClass="GLACIER")
    cluster.restart()
    error = error_of(cluster.try_request("GET", f"{log.path}/records?from=0&limit=1"))
    assert "archive class" in error.get("message", ""), error


def check_tiering_is_refused(cluster: Cluster, code: str, cause: str) -> KnownLog:
    """A cluster whose bucket has never worked serves logs, but does not tier them."""
    log = KnownLog(cluster, "rides").create(BACKED_UP)
    error = error_of(cluster.request("PATCH", log.path, {"settings": TIERED}, accept=code))
    assert cause in error.get("message", ""), error
    check_local_work(log)
    cluster.wait_for_error(code, cause)
    return log


def missing_bucket(site: Site) -> None:
    store = S3(site.folder)
    cluster = Cluster(site, 1, store, tier_url=f"s3://later/{PREFIX}").start()
    log = check_tiering_is_refused(cluster, "tier-unavailable", "does not exist")
    store.client.create_bucket(Bucket="later")
    log.wait_uploaded()
    log.alter(TIERED)
    check_recovery(log)
