"""A user works with each view of a cluster with three Pyramids."""

import re

from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient
from playwright.sync_api import Page, expect
from scenario.checks import equal, eventually
from scenario.cluster import STEADY, Cluster
from scenario.log import Log
from scenario.site import Site

from .browser import (
    card,
    download_csv,
    fill,
    follow,
    open_console,
    press,
    run_query,
    shows,
    values,
    visit,
)
from .data import START_MS, append

VIEWS = [
    "",
    "logs",
    "logs/events",
    "logs/events/search",
    "logs/events/partitions",
    "logs/events/settings",
    "sql",
    "groups",
    "groups/readers",
    "actors",
    "actors/durable",
    "programs",
    "coordination",
    "backups",
    "mirrors",
    "schemas",
]
DESK = """
(defactor clerk [count] :durable true
  (init [] 0)
  (receive
    :begin -> (do (start-timer :first (minutes 60) :begin)
                  (start-timer :second (minutes 61) :begin)
                  (start-timer :third (minutes 62) :begin)
                  (reply count)
                  (recur (+ count 1)))
    :tell -> (do (send-after (minutes 63) (actor :clerk "a b") :begin) (reply count))))
"""


def documents(numbers: range) -> list[str]:
    return [f'{{"amount":{n}}}' for n in numbers]


def each_view_does_its_job(site: Site) -> None:
    cluster = Cluster(site, 3, **STEADY).start()
    log = Log(cluster, "events")
    with open_console(f"http://{cluster.running()[0].http}/#/logs") as page:
        create_by_keyboard(page)
        log.wait_in_sync()
        append(
            log,
            (
                {
                    "key": f"k/{n % 60}",
                    "value": value,
                    "partition": n % 3,
                    "timestamp": START_MS + 1000 * n,
                }
                for n, value in enumerate(documents(range(120)))
            ),
        )
        browse(page)
        search(page)
        query(page, cluster)
        reset_group(page, cluster)
        follow_log(page, log)
        watch_coordination(page, cluster)
        drop_what_waits(page, cluster)
        fit_a_narrow_window(page)
        see_expired_records(page, cluster)
        delete_log(page, cluster)


def create_by_keyboard(page: Page) -> None:
    page.get_by_role("button", name="Create log").press("Enter")
    for text in ("events", "3", "", "amount BIGINT", "retention.ms=-1"):
        page.keyboard.type(text)
        page.keyboard.press("Tab")
    page.keyboard.press("Enter")
    shows(page, "There are no records here")


def browse(page: Page) -> None:
    press(page, "Show")
    expect(values(page)).to_have_text(documents(range(119, 69, -1)))
    press(page, "Older")
    expect(values(page)).to_have_text(documents(range(69, 19, -1)))
    page.get_by_label("Start at").select_option("time")
    fill(page, time="2030-01-01T00:01:50")
    press(page, "Show")
    expect(values(page)).to_have_text(documents(range(110, 120)))
    follow(page, "Find a key")
    page.get_by_label("in hex").check()
    fill(page, key="2e")
    press(page, "Find")
    shows(page, "A browser cannot ask")
    page.get_by_label("in hex").uncheck()
    fill(page, key="k/7")
    press(page, "Find")
    expect(values(page)).to_have_text(documents(range(67, 0, -60)))
    follow(page, "2030-01-01 00:01:07.000")
    page.reload()
    expect(card(page, "Value")).to_contain_text('"amount": 67')
    page.keyboard.press("Escape")
    expect(page).not_to_have_url(re.compile("record="))


def search(page: Page) -> None:
    follow(page, "Search")
    for condition, result in [
        ("amont = 1", "amont"),
        ("true", "Only the newest 100 records"),
        ("amount % 50 = 7 OR _value ->> 'amount' = '7' -- a comment", "3 records"),
    ]:
        fill(page, where=condition)
        press(page, "Search")
        shows(page, result)
    expect(values(page)).to_have_text(documents(range(107, 0, -50)))
    follow(page, "2030-01-01 00:00:57.000")
    expect(card(page, "Value")).to_contain_text('"amount": 57')
    page.keyboard.press("Escape")


def query(page: Page, cluster: Cluster) -> None:
    follow(page, "SQL")
    page.get_by_label("Find a table or column").fill("AMOUNT")
    expect(card(page, "Tables").locator("summary")).to_have_text(["events"])
    card(page, "Tables").get_by_text("events").click()
    press(page, "amount BIGINT")
    expect(page.get_by_role("textbox", name="Query")).to_have_text('"amount"')
    page.keyboard.press("Control+a")
    page.keyboard.press("Delete")
    page.get_by_role("textbox", name="Query").press_sequentially("SELECT * FROM events WHERE amo")

    def offers() -> list[str]:
        offered = page.get_by_role("option").all_inner_texts()
        page.keyboard.press("Escape")
        page.keyboard.press("Control+Space")
        return offered

    eventually(offers, lambda names: "amount" in names, "the completion")
    run_query(page, "SELECT sum(amount), 9007199254740993, [9007199254740993, 1] FROM events")
    expect(card(page, "Result").locator("td")).to_have_text(
        ["7140", "9007199254740993", "[9007199254740993,1]"]
    )
    run_query(page, "SELECT value, -value AS negative FROM range(12000) ORDER BY 1")
    shows(page, "Only the first 10,000 rows")
    equal(download_csv(page).split()[1:], [f"{n},{-n}" for n in range(12000)])
    press(page, "Chart")
    expect(card(page, "Result").locator("canvas")).to_be_visible()
    node = cluster.running()[0]
    run_query(page, "SELECT max(value % 7) FROM range(1000000000000)")
    eventually(lambda: node.metric("pyralog_queries_running"), bool, "the long query")
    press(page, "Cancel")
    shows(page, "The query was cancelled")
    eventually(lambda: node.metric("pyralog_queries_running"), lambda count: not count, "its end")
    page.reload()
    expect(card(page, "History").get_by_role("button")).to_have_count(3)
    shows(page, "Every log is a table")


def reset_group(page: Page, cluster: Cluster) -> None:
    cluster.run("group", "reset", "readers", "--log=events", "--to-earliest")
    follow(page, "Overview")
    expect(page.locator("figure", has_text="Group lag").locator("strong")).to_have_text("120")
    expect(card(page, "Partitions")).not_to_contain_text("backup")
    follow(page, "Groups")
    follow(page, "readers")
    press(page, "Reset offsets")
    page.get_by_label("Move to").select_option("latest")
    press(page, "Preview")
    shows(page, "After the reset")
    equal(cluster.sql("SELECT sum(lag) FROM sys.group_offsets"), ["120"])
    press(page, "Reset")
    expect(page.locator("figure strong")).to_have_text("0")


def follow_log(page: Page, log: Log) -> None:
    visit(page, "logs/events")
    press(page, "Follow")
    shows(page, "once a second")
    append(log, [{"value": b"\x00\xff"}])
    expect(values(page).first).to_have_text("bytes 00 ff")
    press(page, "Append record")
    fill(page, key="new", value="two\nlines", partition="2")
    press(page, "Append")
    shows(page, "in partition 2")
    equal(log.value("new"), "two\nlines")


def watch_coordination(page: Page, cluster: Cluster) -> None:
    for number in range(21):
        cluster.request("POST", f"/v1/counters/c{number}", {"mode": "exact", "count": 70 + number})
    fence = cluster.run("lease", "acquire", "report", "--ttl=10m").strip()
    assert ["report", fence] in [
        row.split()[:2] for row in cluster.run("lease", "list").splitlines()
    ]
    visit(page, "coordination")
    expect(card(page, "Counters").get_by_role("row", name="c19")).to_have_text("c19exact89")
    lease = card(page, "Leases").get_by_role("row", name="report")
    expect(lease.get_by_role("cell").nth(1)).to_have_text(fence)
    for node in cluster.running():
        expect(card(page, "Id lanes")).to_contain_text(node.name)
    follow(page, "More counters")
    expect(card(page, "Counters").get_by_role("cell")).to_have_text(["c20", "exact", "90"])
    cluster.run("lease", "release", "report", f"--fence={fence}")
    expect(lease).to_have_count(0)


def drop_what_waits(page: Page, cluster: Cluster) -> None:
    source = cluster.folder / "desk.ba"
    source.write_text(DESK)
    cluster.run("batuta", "deploy", str(source))
    cluster.run("actors", "call", "desk.clerk/a b", '"begin"')
    cluster.run("actors", "call", "desk.clerk/other", '"tell"')

    def waiting() -> list[list[str]]:
        rows = cluster.run("actors", "waiting", "desk.clerk/a b").splitlines()[1:]
        return [row.split() for row in rows]

    rows = eventually(waiting, lambda all_: len(all_) == 4, "the timers")
    equal([row[1] for row in rows], ["timer", "timer", "timer", "delayed-message"])
    visit(page, "actors/durable")
    fill(page, actor="desk.clerk/a b")
    press(page, "Show")
    press(page, "Retry now")
    press(page, f"Drop {rows[0][0]}")
    press(page, "Drop it")
    expect(page.get_by_role("button", name="Drop")).to_have_count(2)
    cluster.run("actors", "retry", "desk.clerk/a b")
    equal(cluster.run("actors", "drop", "desk.clerk/a b", rows[1][0]), "dropped 1 item\n")
    refused = cluster.try_run("actors", "drop", "desk.clerk/a b", rows[3][0])
    assert refused.returncode and "while it is delayed" in refused.stderr, refused
    equal(cluster.run("actors", "drop", "desk.clerk/a b", "--all=timers"), "dropped 1 item\n")
    equal(waiting(), rows[3:])


def fit_a_narrow_window(page: Page) -> None:
    page.set_viewport_size({"width": 375, "height": 700})
    press(page, "Switch theme")
    expect(page.locator("body")).to_have_css("background-color", "rgb(15, 18, 23)")
    for view in VIEWS:
        visit(page, view)
        expect(page.locator(".loading, [role=alert]")).to_have_count(0)
        equal((view, page.evaluate("document.documentElement.scrollWidth")), (view, 375))


def see_expired_records(page: Page, cluster: Cluster) -> None:
    cluster.run("group", "reset", "readers", "--log=events", "--to-earliest")
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap()})
    for deletion in admin.delete_records([TopicPartition("events", 0, 5)]).values():
        deletion.result()
    visit(page, "groups/readers")
    cells = card(page, "Offsets").get_by_role("row", name="events").first.get_by_role("cell")
    expect(cells.nth(5)).to_have_text("5")


def delete_log(page: Page, cluster: Cluster) -> None:
    visit(page, "logs/events")
    press(page, "Delete log")
    for name, text, left in [
        ("event", "nothing was deleted", ["events"]),
        ("events", "Create log", []),
    ]:
        fill(page, name=name)
        press(page, "Delete")
        shows(page, text)
        equal(cluster.sql("SELECT name FROM sys.logs WHERE NOT internal"), left)
