"""The console shows subjects, versions and decoded values."""

from playwright.sync_api import expect
from scenario.checks import equal
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.site import Site
from schemas.registry import framed, record, register, write

from .browser import card, downloaded, open_console, press, shows, visit


def subjects_and_values_are_shown(site: Site) -> None:
    cluster = Cluster(site).start()
    ids = [register(cluster, "%3Cb%3Eorders", record(field)) for field in ["older", "newer"]]
    Log(cluster, "orders").create({}, partitions=1)
    write(cluster, "orders", stored := framed(ids[0], 41))
    address = f"http://{cluster.running()[0].http}/#"
    with open_console(f"{address}/schemas") as page:
        page.get_by_role("link", name="<b>orders").click()
        shows(page, "newer")
        page.get_by_role("link", name="Version 1").click()
        shows(page, "older")
        page.goto(f"{address}/logs/orders/records")
        shows(page, '"older"')
        visit(page, "logs/orders/records?record=0-0")
        value = card(page, "Value, decoded with its schema")
        expect(value).to_contain_text('"older": 41')
        equal(downloaded(page, "Download"), stored)
        equal(downloaded(page, "Download JSON"), b'{"older":41}')
        press(page, "Hex")
        expect(value).to_contain_text(stored.hex(" "))
