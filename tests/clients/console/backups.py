"""The view of the backup follows uploads, restore points and errors."""

from datetime import UTC, datetime

from playwright.sync_api import expect
from scenario.cluster import Cluster
from scenario.log import BACKED_UP
from scenario.site import Site
from tiering.known_log import KnownLog
from tiering.servers.proxy import Proxy, throttled

from .browser import card, open_console, shows


def the_view_shows_points_and_errors(site: Site) -> None:
    cluster = Cluster(site, 1, proxy := Proxy(site.folder), tier_interval="1h").start()
    log = KnownLog(cluster, "rides").create(BACKED_UP)
    cluster.run("backup", "now")
    log.write(7)
    with open_console(f"http://{cluster.running()[0].http}/#/backups") as page:
        waiting = card(page, "Uploads").get_by_role("row", name="rides").get_by_role("cell").nth(3)
        expect(waiting).to_have_text("7")
        cluster.run("backup", "now")
        expect(waiting).to_have_text("0")
        point = datetime.fromtimestamp(
            cluster.get("/v1/backup")["restore_point"]["time_ms"] / 1e3, UTC
        )
        expect(card(page, "Restore points")).to_contain_text(f"{point:%F %T.%f}"[:-3])

        proxy.fault = throttled
        cluster.try_request("POST", "/v1/backup/upload")
        shows(page, "SlowDown")
