"""Stores that need more than a key: a private authority, or options from the environment."""

import shutil
import ssl

from scenario.checks import eventually
from scenario.cluster import Cluster
from scenario.ports import HOST
from scenario.site import Site
from scenario.web import serve
from security.identities import certificate

from ..servers import s3
from ..servers.gcs import Gcs
from .outages import check_recovery, cold_log


def private_authority(site: Site) -> None:
    store, authority = Gcs(site.folder), str(site.folder / "authority")
    right, _ = certificate(authority, "authority")
    trusted, _ = certificate(str(site.folder / "other"), "other")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*certificate(str(site.folder / "store"), "store", authority, host=HOST))
    endpoint = f"https://{serve(store.respond, tls)}"
    cluster = Cluster(site, 1, store, tier_endpoint=endpoint, tier_ca_file=trusted).start()
    cluster.wait_for_error("tier-unavailable", "tier_ca_file")
    shutil.copy(right, trusted)
    eventually(cluster.backup_errors, lambda errors: not errors, "the use of the new file")
    check_recovery(cold_log(cluster))


def platform_options(site: Site) -> None:
    store = s3.S3(site.folder)
    cluster = Cluster(site).start()
    cluster.running()[0].variables = {
        **{name.upper(): value for name, value in s3.KEY.items()},
        "AWS_ENDPOINT": store.endpoint,
        "AWS_ALLOW_HTTP": "true",
    }
    url = store.settings("")["tier_url"]
    cluster.restart(tier_url=url, tier_credentials="platform", tier_interval="200ms")
    cold_log(cluster).check()
