"""Headless Chromium, and the steps that several scenarios take in it."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from traceback import extract_tb

from playwright.sync_api import Locator, Page, expect, sync_playwright
from scenario.checks import TIMEOUT_S, equal, note

REPORT_VIOLATIONS = "addEventListener('securitypolicyviolation', (event) => reportError(new Error(event.violatedDirective)))"


@contextmanager
def open_console(address: str) -> Iterator[Page]:
    """Fails at its end if a script has failed, or has broken the content security policy."""
    # On Ubuntu, chromium is a snap, which has namespaces of its own.
    chromium = shutil.which("google-chrome") or shutil.which("chromium")
    assert chromium, "install chromium"
    expect.set_options(timeout=1000 * TIMEOUT_S)
    faults: list[object] = []
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium, args=["--disable-gpu"])
        # The zone differs from UTC, so a local time would be noticed.
        page = browser.new_page(
            viewport={"width": 1440, "height": 900},
            timezone_id="Asia/Tokyo",
            ignore_https_errors=True,
        )
        page.set_default_timeout(1000 * TIMEOUT_S)
        page.on("pageerror", lambda error: faults.append(error))
        page.add_init_script(REPORT_VIOLATIONS)
        page.goto(address)
        try:
            yield page
        except Exception as error:
            # The report has few lines, and Playwright's message lists the whole page.
            steps = [frame.line for frame in extract_tb(error.__traceback__)[1:4]]
            report = f"{steps}\n{error!s:.300}\n{page.url} {faults}\n{page.inner_text('body')!r}"
            raise AssertionError(report) from None
        equal(faults, [])


def visit(page: Page, view: str) -> None:
    note(f"visiting {view}")
    page.goto(f"{page.url.split('#')[0]}#/{view}")


def press(page: Page, button: str) -> None:
    page.get_by_role("button", name=button, exact=True).click()


def follow(page: Page, link: str) -> None:
    page.get_by_role("link", name=link, exact=True).first.click()


def fill(page: Page, **fields: str) -> None:
    for name, value in fields.items():
        page.locator(f"[name={name}]").fill(value)


def shows(page: Page, text: str) -> None:
    expect(page.locator("body")).to_contain_text(text)


def card(page: Page, title: str) -> Locator:
    return page.get_by_role("region", name=title, exact=True)


def values(page: Page) -> Locator:
    """The values in a table of records."""
    return page.locator("td.wide")


def run_query(page: Page, query: str) -> None:
    page.get_by_role("textbox", name="Query").press("Control+a")
    page.keyboard.press("Backspace")
    page.keyboard.insert_text(query)
    page.keyboard.press("Control+Enter")


def downloaded(page: Page, button: str) -> bytes:
    with page.expect_download() as download:
        press(page, button)
    return Path(download.value.path()).read_bytes()


def download_csv(page: Page) -> str:
    return downloaded(page, "Download CSV").decode("utf-8-sig")
