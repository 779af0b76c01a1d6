"""The view of the backup follows uploads, restore points and errors."""

import re
from datetime import UTC, datetime

from playwright.sync_api import expect
from scenario.cluster import Cluster
from scenario.log import BACKED_UP, Log
from scenario.site import Site
from tiering.known_log import KnownLog
from tiering.servers.proxy import Proxy, throttled

from .browser import card, fill, open_console, press, shows, visit


def the_view_shows_points_and_errors(site: Site) -> None:
    cluster = Cluster(site, 1, proxy := Proxy(site.folder), tier_interval="1h").start()
    log = KnownLog(cluster, "rides").create(BACKED_UP)
    Log(cluster, "scratch").create({"remote.log.copy.disable": "true"})
    cluster.run("backup", "now")
    log.write(7)
    with open_console(f"http://{cluster.running()[0].http}/#/backups") as page:
        cells = card(page, "Uploads").get_by_role("row", name="rides").get_by_role("cell")
        waiting, age = cells.nth(3), cells.nth(4)
        expect(waiting).to_have_text("7")
        expect(age).to_have_text(re.compile(r"^[1-9]\d* second"))
        excluded = card(page, "Logs without a backup").get_by_role("row", name="scratch")
        expect(excluded).to_contain_text("remote.log.copy.disable=true")
        cluster.run("backup", "now")
        expect(waiting).to_have_text("0")
        point = datetime.fromtimestamp(
            cluster.get("/v1/backup")["restore_point"]["time_ms"] / 1e3, UTC
        )
        expect(card(page, "Restore points")).to_contain_text(f"{point:%F %T.%f}"[:-3])

        proxy.fault = throttled
        cluster.try_request("POST", "/v1/backup/upload")
        shows(page, "SlowDown")

        log.write(1)
        visit(page, "logs/rides")
        press(page, "Delete log")
        fill(page, name="rides")
        press(page, "Delete")
        expect(page.locator(".notice.warning")).to_contain_text("restore")
        shows(page, "This log does not exist")
