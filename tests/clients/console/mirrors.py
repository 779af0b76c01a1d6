"""The view of the mirrors follows their progress and their errors."""

from mirroring.mirror import Mirror
from mirroring.scripted_broker import Batch, Partition, ScriptedBroker
from playwright.sync_api import expect
from scenario.site import Site

from .browser import card, open_console, shows


def the_view_shows_progress_and_errors(site: Site) -> None:
    broker = ScriptedBroker({"orders": [partition := Partition([Batch(range(5))])]})
    broker.cluster = "<b>old</b>"
    new = Mirror(site, broker.address).start()
    with open_console(f"http://{new.running()[0].http}/#/mirrors") as page:
        shows(page, "The cluster has no mirror")
        new.mirror("create", "--groups=")
        row = card(page, "Logs of old").get_by_role("row", name="orders")
        expect(row).to_contain_text("100 %")
        shows(page, "<b>old</b>")
        with broker.lock:
            partition.batches = [Batch(range(3))]
        expect(row).to_contain_text("Partition 0: the source differs")
