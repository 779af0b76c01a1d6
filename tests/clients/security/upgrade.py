"""Rules that the earlier release has stored, and that hold during the upgrade."""

from scenario.checks import equal, wait_until
from scenario.node import Node, output_of, run_command
from scenario.secure import PASSWORD, basic
from scenario.web import send


def status_for_intern(pyramid: Node, log: str) -> int:
    path = f"/v1/logs/{log}/records?until_end=true"
    return send(pyramid.http, "GET", path, None, {"Authorization": basic("intern")}).status


def prepare_rules(pyramid: Node) -> None:
    """The log `failed` gets a dead letter of the denied log."""
    for words in [
        ["login", f"https://{pyramid.http}", f"--cookie-file={pyramid.cookie}"],
        ["user", "create", "intern", "--password-file=-"],
        ["grant", "intern", "--consume", "--log=*"],
        ["grant", "intern", "--deny", "--operation=all", "--log=salaries"],
    ]:
        output_of(run_command(["env", f"HOME={pyramid.folder}", pyramid.binary, *words], PASSWORD))
    for log in "salaries", "menu":
        pyramid.request("/v1/logs", {"name": log})
        pyramid.request(f"/v1/logs/{log}/records", {"value": log})
    pyramid.run("group", "create", "payroll", "--share", "--dead-letters=failed")
    taken = pyramid.request("/v1/groups/payroll/take", {"log": "salaries", "wait_ms": 20_000})
    pyramid.request("/v1/groups/payroll/reject", {"receipts": [taken["records"][0]["receipt"]]})
    wait_until(lambda: status_for_intern(pyramid, "failed") == 200, "the dead letter")


def check_rules(pyramids: list[Node]) -> None:
    for pyramid in pyramids:
        equal([status_for_intern(pyramid, log) for log in ("menu", "salaries")], [200, 403])


def check_upgraded_rules(pyramids: list[Node]) -> None:
    check_rules(pyramids)
    for pyramid in pyramids:
        wait_until(lambda: status_for_intern(pyramid, "failed") == 403, "the rules of the letter")
