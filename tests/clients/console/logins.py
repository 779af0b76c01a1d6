"""The console on a secure node."""

from playwright.sync_api import expect
from scenario.checks import equal
from scenario.secure import PASSWORD, SecureCluster
from scenario.site import Site
from scenario.web import send

from .browser import fill, follow, open_console, press, run_query, shows, values, visit


def users_see_what_they_may(site: Site) -> None:
    cluster = SecureCluster(site).start()
    for log in ("orders", "salaries"):
        cluster.run("produce", log, "--create", stdin=f"one of the {log}")
    cluster.add_user("reader", "--consume --log=orders")
    assert b"TLS" in send("10.0.0.1:8080", "GET", "/", None).body
    with open_console("https://10.0.0.1:8080/#/logs/orders") as page:
        for password, text in [("wröng", "the password is wrong"), (PASSWORD, "one of the orders")]:
            fill(page, user="reader", password=password)
            press(page, "Log in")
            shows(page, text)
        follow(page, "Logs")
        expect(values(page)).to_have_text(["orders"])
        follow(page, "Overview")
        shows(page, "pyralog grant")
        follow(page, "SQL")
        run_query(page, "SELECT * FROM salaries")
        shows(page, "may not read")
        press(page, "Log out")
        fill(page, user="reader", password=PASSWORD)
        equal(
            page.evaluate("[localStorage.length, sessionStorage.length, document.cookie]"),
            [0, 0, ""],
        )
        visit(page, "logs/orders?follow=1")
        press(page, "Log in")
        shows(page, "one of the orders")
        cluster.run("user", "password", "reader")
        shows(page, "Your login has ended")
        expect(values(page)).to_have_count(0)
        visit(page, "logs/salaries")
        press(page, "Use a token, as admin must")
        fill(page, token=cluster.admin.split()[1])
        press(page, "Log in")
        shows(page, "one of the salaries")
