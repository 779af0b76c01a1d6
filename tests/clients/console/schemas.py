"""The console shows subjects, versions and decoded values."""

from scenario.cluster import Cluster
from scenario.log import Log
from scenario.site import Site
from schemas.registry import framed, record, register, write

from .browser import open_console, shows


def subjects_and_values_are_shown(site: Site) -> None:
    cluster = Cluster(site).start()
    ids = [register(cluster, "%3Cb%3Eorders", record(field)) for field in ["older", "newer"]]
    Log(cluster, "orders").create({})
    write(cluster, "orders", framed(ids[0], 41))
    address = f"http://{cluster.running()[0].http}/#"
    with open_console(f"{address}/schemas") as page:
        page.get_by_role("link", name="<b>orders").click()
        shows(page, "newer")
        page.get_by_role("link", name="Version 1").click()
        shows(page, "older")
        page.goto(f"{address}/logs/orders/records")
        shows(page, '"older"')
