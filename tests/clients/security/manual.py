"""The commands of "Run it for real" in docs/tour.md, on three hosts."""

import os
import re
import subprocess
from pathlib import Path

from scenario.checks import TIMEOUT_S, equal, wait_until
from scenario.network import capture, create_hosts, on_host, routes_with
from scenario.site import Site

TOUR = Path(__file__).parents[3] / "docs/tour.md"
RECORD = "a private order"


def commands_work_as_typed(site: Site) -> None:
    section = TOUR.read_text().split("## Run it for real")[1].split("\n## ")[0]
    create_cookie, start_node, use = re.findall(r"```sh\n(.*?)```", section, re.DOTALL)
    home, programs = site.folder / "home", site.folder / "bin"
    home.mkdir()
    programs.mkdir()
    (programs / "pyralog").symlink_to(site.binary)
    os.environ.update(HOME=str(home), PATH=f"{programs}:{os.environ['PATH']}")
    subprocess.run(["bash", "-ec", create_cookie], cwd=home, check=True, timeout=TIMEOUT_S)
    hosts = create_hosts(3)
    with capture() as packets:
        for host in hosts:
            folder = site.folder / host
            folder.mkdir()
            subprocess.run(["cp", "-p", home / "cookie", folder], check=True)
            command = [
                *on_host(host),
                "bash",
                "-c",
                start_node.replace("--host 10.0.0.1", f"--host {host}"),
            ]
            with (folder / "out").open("w") as output, (folder / "node.log").open("w") as log:
                subprocess.Popen(command, cwd=folder, stdout=output, stderr=log)
        for host in hosts:
            wait_until(
                lambda: "ready" in (site.folder / host / "out").read_text().split(),
                f"the start of {host}",
            )
        used = subprocess.run(
            ["bash", "-exc", use], cwd=home, capture_output=True, text=True, timeout=TIMEOUT_S
        )
    assert used.returncode == 0, used.stderr
    assert RECORD in use
    equal(used.stdout.splitlines()[-1], RECORD)
    assert len(packets) > 100
    for secret in [RECORD, "orders", (home / "shop.password").read_text().strip()]:
        equal(routes_with(secret.encode(), packets), set())
    equal((home / ".config/pyralog/profiles.toml").stat().st_mode & 0o777, 0o600)
