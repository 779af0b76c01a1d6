"""The console shows nodes and actors that die, and survives the death of its own node."""

import re

from playwright.sync_api import Page, expect
from scenario.cluster import Cluster
from scenario.log import TIERED, Log
from scenario.site import Site
from tiering.servers.folder import Folder

from .browser import card, open_console, shows, values, visit
from .data import append


def the_page_shows_a_failover(site: Site) -> None:
    cluster = Cluster(site, 3, Folder(site.folder)).start()
    log = Log(cluster, "events").create(TIERED, partitions=3)
    leader = log.partitions()[0]["leader"]
    own = next(node for node in cluster.running() if node.name != leader)
    (program := site.folder / "idle.ba").write_text("(defn f [] 1)")
    cluster.run("batuta", "deploy", str(program))
    with open_console(f"http://{own.http}/") as page:
        lose_leader(page, cluster, leader)
        restart_actor(page, cluster, leader)
        visit(page, "logs/events?follow=1")
        append(log, [{"value": "before"}])
        expect(values(page)).to_have_text(["before"])
        cluster.kill(own.name)
        shows(page, f"The connection to {own.name} is lost")
        shows(page, "Open on pyramid-")
        append(log, [{"value": "meanwhile"}])
        cluster.start_pyramids(own.name)
        expect(values(page)).to_have_text(["meanwhile", "before"])
        expect(page.get_by_role("alert")).to_have_count(0)
        cluster.kill(leader)
        for view in ["programs", "programs/idle"]:
            visit(page, view)
            shows(page, f"No answer from {leader}")
        visit(page, "")
        for node in cluster.running():
            if node != own:
                cluster.kill(node.name)
        shows(page, "A part of the cluster is unavailable")


def lose_leader(page: Page, cluster: Cluster, leader: str) -> None:
    shows(page, "The cluster is healthy")
    expect(card(page, "Partitions")).to_contain_text("tiered")
    cluster.kill(leader)
    expect(card(page, "Health")).to_contain_text(f"pyralog node replace {leader}")
    expect(page.get_by_title(f"events/0 on {leader}: down")).to_be_visible()
    expect(page.get_by_title(re.compile(r"events\/0 on .*: leader"))).to_be_visible()
    expect(card(page, "Events")).to_contain_text("took the lead")
    cluster.start_pyramids(leader)
    expect(card(page, "Events")).to_contain_text("All copies are in sync again")
    shows(page, "The cluster is healthy")


def restart_actor(page: Page, cluster: Cluster, node: str) -> None:
    visit(page, f"actors?node={node}&restarted=1&filter=roster")
    shows(page, "No actor matches")
    visit(page, f"actors?node={node}&filter=roster")
    page.get_by_role("button", name="Restart pyralog/pharaoh/roster").click()
    page.get_by_role("button", name="Kill it").click()
    visit(page, f"actors?node={node}&restarted=1&filter=roster")
    expect(page.get_by_role("row", name="pharaoh/roster")).to_contain_text("killed on request")
    assert "killed on request" in str(cluster.pyramids[node].request("/v1/actors"))
