"""Markup, scripts and formulas in users' data stay text."""

import csv
import io
import json
import re
from urllib.parse import quote

from confluent_kafka import Consumer
from playwright.sync_api import Page, expect
from scenario.checks import equal
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.site import Site
from transactions.clients import settings

from .browser import card, download_csv, open_console, press, run_query, shows, visit
from .data import append, deploy_notes

MARKUP = "<img id=planted src=x onerror=ran=1><script>ran=1</script>"
FORMULAS = ["=1+1", "+1", "-1+1", "@SUM(1)", " =1", "\t=1", "a;=1", "a\n=1", 'a",=1', '"=1']
ATTACKS = {
    "require-trusted-types-for": "document.body.innerHTML = '<b>x</b>'",
    "connect-src": "fetch(`http://localhost:${location.port}/livez`).catch(() => {})",
    "style-src-attr": "document.body.setAttribute('style', 'color: red')",
}


def text_stays_text(site: Site) -> None:
    cluster = Cluster(site).start()
    log = Log(cluster, "events").create({})
    value = f'{{"{MARKUP}": 12345678901234567890.10, "file": "\u202egpj.exe"}}'
    append(log, [{"key": MARKUP, "value": value, "headers": [(MARKUP, MARKUP)]}])
    deploy_notes(cluster, MARKUP)
    cluster.run("actors", "call", f"notes.note/{MARKUP}", json.dumps(["keep", MARKUP]))
    member = Consumer({**settings(cluster.bootstrap()), "group.id": MARKUP, "client.id": MARKUP})
    member.subscribe(["events"])
    name = quote(MARKUP, safe="")
    with open_console(f"http://{cluster.running()[0].http}/") as page:
        for view, places in [
            ("logs/events", 2),
            (f"logs/{name}", 1),
            (f"logs/events/keys?key={name}", 3),
            ("groups", 1),
            (f"groups/{name}", 3),
            ("actors/durable", 2),
            (f"actors?node={name}", 1),
            ("programs/notes", 2),
            ("logs/events?record=0-0", 6),
        ]:
            visit(page, view)
            expect(page.get_by_text(MARKUP)).to_have_count(places)
            equal(page.locator("#planted").count(), 0)
            if view == "programs/notes":
                expect(card(page, "Output")).to_contain_text(MARKUP)
        expect(card(page, "Value")).to_contain_text(
            r'12345678901234567890.10, "file": "\u202egpj.exe"'
        )
        query(page)
        equal(page.evaluate("[window.ran, window.planted]"), [None, None])
        break_policy(page)


def query(page: Page) -> None:
    visit(page, "sql")
    run_query(page, f'SELECT * FROM "{MARKUP}"')
    expect(page.get_by_role("alert")).to_contain_text(MARKUP)
    rows = ", ".join(f"(-1, '{text}')" for text in FORMULAS)
    run_query(page, f'SELECT * FROM (VALUES {rows}) t(n, "=name")')
    shows(page, "10 rows")
    text = download_csv(page)
    equal([row[1].replace("'", "") for row in csv.reader(io.StringIO(text))], ["=name", *FORMULAS])
    for separator in ",;\t":
        cells = [
            cell.lstrip()
            for row in csv.reader(io.StringIO(text), delimiter=separator)
            for cell in row
        ]
        # With another separator, the number and the quoted text are one cell. That is no valid formula.
        equal([cell for cell in cells if re.match('(?!-1$|-1,")[-=+@]', cell)], [])
    run_query(page, f'SELECT value, 1 AS "{MARKUP}" FROM range(3)')
    press(page, "Chart")
    expect(page.locator("figcaption")).to_contain_text(MARKUP)


def break_policy(page: Page) -> None:
    """The violations are expected, so they happen in another page."""
    assert page.context.browser
    other = page.context.browser.new_page()
    other.goto(page.url)
    other.evaluate(
        "addEventListener('securitypolicyviolation', (event) => document.body.append(event.violatedDirective))"
    )
    for directive, attack in ATTACKS.items():
        other.evaluate(f"() => {{ try {{ {attack} }} catch {{}} }}")
        shows(other, directive)
