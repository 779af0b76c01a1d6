"""Users, rules, quotas and the audit log, on a node that also admits clients without a login."""

from playwright.sync_api import Page, expect
from scenario.checks import equal, eventually
from scenario.secure import PASSWORD, SecureCluster, basic
from scenario.site import Site

from .browser import fill, follow, open_console, press, shows, visit
from .markup import MARKUP

GROUP = f"{MARKUP}'\u202e"
GROUP_SHOWN = rf"{MARKUP}'\u202e"


def changes_reach_the_node(site: Site) -> None:
    cluster = SecureCluster(site, insecure="true").start()
    with open_console("http://10.0.0.1:8080/#/access/audit") as page:
        shows(page, "There is no audit log yet")
        follow(page, "Users")
        shows(page, "users, rules and quotas need one")
        follow(page, "Open with TLS to log in")
        press(page, "Log in")
        press(page, "Use a token, as admin must")
        fill(page, token=cluster.admin.split()[1])
        press(page, "Log in")
        create_user(page, cluster)
        change_rules(page, cluster)
        change_quotas(page, cluster)
        search_audit_log(page, cluster)
        follow(page, "Users")
        press(page, "Delete user")
        fill(page, name="shop")
        submit(page, "Delete")
        equal(cluster.get("/v1/users")["users"], [])
        visit_without_rights(page, cluster)


def submit(page: Page, button: str) -> None:
    press(page, button)
    expect(page.locator("dialog")).to_have_count(0)


def create_user(page: Page, cluster: SecureCluster) -> None:
    def login_status(password: str) -> int:
        return cluster.open(basic("shop", password), "GET", "/v1/login").status

    press(page, "Create user")
    fill(page, name="shop")
    press(page, "Create")
    generated = page.get_by_label("Generated password").input_value()
    equal(login_status(generated), 200)
    submit(page, "Close")
    stored = page.evaluate("JSON.stringify([localStorage, sessionStorage])")
    assert generated not in page.content() + page.url + stored
    press(page, "Change password")
    fill(page, password=PASSWORD)
    press(page, "Change")
    shows(page, "The two passwords differ")
    fill(page, repeated=PASSWORD)
    submit(page, "Change")
    equal([login_status(generated), login_status(PASSWORD)], [401, 200])


def change_rules(page: Page, cluster: SecureCluster) -> None:
    follow(page, "Show rules")
    press(page, "Add rules")
    fill(page, name="orders*")
    page.check("[name=write]")
    submit(page, "Allow")
    press(page, "Add rules")
    page.select_option("[name=effect]", "deny")
    page.select_option("[name=resource]", "group")
    fill(page, who="*", name=GROUP, host="10.0.0.7")
    page.check("[name=read]")
    submit(page, "Deny")
    shows(page, GROUP_SHOWN)
    page.get_by_label("Filter rules").fill("deny")
    expect(page.locator("tbody tr")).to_have_count(1)
    press(page, "Delete rule")
    expect(page.locator("dialog")).to_contain_text(GROUP_SHOWN)
    denial = ["User:*", "group", GROUP, False, "read", True, "10.0.0.7"]
    grant = ["User:shop", "log", "orders", True, "write", False, "*"]
    equal(listed(cluster, "rules"), [denial, grant])
    submit(page, "Delete")
    equal(listed(cluster, "rules"), [grant])


def listed(cluster: SecureCluster, collection: str) -> list[list[object]]:
    return [list(entry.values()) for entry in cluster.get(f"/v1/{collection}")[collection]]


def change_quotas(page: Page, cluster: SecureCluster) -> None:
    follow(page, "Quotas")
    for typed, user in [("shop", "shop"), ("*", None)]:
        press(page, "Set quota")
        fill(page, user=typed, produce="0.1")
        press(page, "Set")
        shows(page, "is not a rate")
        fill(page, produce="1.5 MB")
        submit(page, "Set")
        press(page, "Change quota")
        fill(page, consume="2KiB")
        submit(page, "Set")
        press(page, "Delete quota")
        equal(listed(cluster, "quotas"), [[user, 1_500_000, 2048]])
        submit(page, "Delete")
        equal(listed(cluster, "quotas"), [])
        shows(page, "There is no quota")


def search_audit_log(page: Page, cluster: SecureCluster) -> None:
    query = "SELECT resource FROM __audit"
    eventually(
        lambda: cluster.try_run("sql", "-o", "csv", query).stdout,
        lambda events: events.count(MARKUP) == 2,
        "the events of the denial",
    )
    follow(page, "Audit log")
    fill(page, text=GROUP)
    press(page, "Search")
    expect(page.locator("tbody tr")).to_have_count(2)
    expect(page.locator("tbody tr")).to_contain_text([GROUP_SHOWN] * 2)
    fill(page, text="")
    page.select_option("[name=outcome]", "denied")
    press(page, "Search")
    expect(page.locator("tbody .badge")).to_have_text(["denied"])


def visit_without_rights(page: Page, cluster: SecureCluster) -> None:
    cluster.add_user("guest")
    press(page, "Log out")
    press(page, "Log in")
    fill(page, user="guest", password=PASSWORD)
    press(page, "Log in")
    shows(page, "pyralog grant")
    for tab, denied in [("quotas", "describe-configs"), ("audit", "read"), ("rules", "describe")]:
        visit(page, f"access/{tab}")
        expect(page.get_by_role("alert")).to_contain_text(f"may not {denied}")
