"""The console shows the queues of a share group, and offers its dead records again."""

import json

from playwright.sync_api import expect
from scenario.secure import PASSWORD, SecureCluster
from scenario.site import Site

from .browser import card, fill, open_console, press, shows


def a_worker_sees_and_retries_its_queue(site: Site) -> None:
    cluster = SecureCluster(site).start()
    cluster.run("produce", "jobs", "--create", stdin="a\nb\n")
    cluster.run("group", "create", "g", "--share", "--dead-letters=dead")
    cluster.add_user("worker", "--consume --log=jobs --group=g")
    taken = json.load(cluster.open(cluster.admin, "POST", "/v1/groups/g/take", {"log": "jobs"}))
    receipts = {"receipts": [taken["records"][0]["receipt"]]}
    cluster.open(cluster.admin, "POST", "/v1/groups/g/reject", receipts).read()
    with open_console("https://10.0.0.1:8080/#/groups/g") as page:
        fill(page, user="worker", password=PASSWORD)
        press(page, "Log in")
        cells = card(page, "Queues").get_by_role("row", name="jobs").first.get_by_role("cell")
        waiting, dead = cells.nth(2), cells.nth(5)
        expect(waiting).to_have_text("1")
        expect(dead).to_have_text("1")
        shows(page, "to see its settings")
        cluster.run("grant", "worker", "--operation=describe-configs", "--group=g")
        expect(card(page, "Settings")).to_contain_text("errors.deadletterqueue.topic.name")
        press(page, "Reset offsets")
        page.get_by_label("Move to").select_option("latest")
        press(page, "Preview")
        shows(page, "It discards 1 waiting, 0 delayed and 1 dead records.")
        page.keyboard.press("Escape")
        press(page, "Retry dead records")
        press(page, "Retry")
        expect(waiting).to_have_text("2")
        expect(dead).to_have_text("0")
