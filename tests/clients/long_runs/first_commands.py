"""New clusters with default timeouts get their first commands while all processors are busy."""

import os
import random
import shutil
import subprocess
import time
from pathlib import Path

from scenario.checks import TIMEOUT_S, equal, note, wait_until
from scenario.node import Node
from scenario.ports import free_addresses
from scenario.site import Site

CLUSTERS = 200
COMMANDS = [
    "cluster set repair_after=3s",
    "log create rides --partitions=3 --replication-factor=3",
    "counter create tickets",
    "user create shop",
]


def plan(binary: str, folder: Path, addresses: list[str]) -> list[Node]:
    """Three Obelisks and three Pyramids, as in the Kubernetes manifest."""
    nodes = [
        Node(binary, folder, f"{role}-{at % 3}", role, addresses[3 * at : 3 * at + 3])
        for at, role in enumerate(["obelisk"] * 3 + ["pyramid"] * 3)
    ]
    for node in nodes:
        node.flags, node.obelisks = ["--secure"], nodes[:3]
    return nodes


def start_and_command(binary: str, folder: Path, nodes: list[Node], rng: random.Random) -> None:
    """Waits only until each node says `ready`, and repeats nothing."""

    def run(*words: str) -> None:
        subprocess.run(
            [binary, *words],
            env={"HOME": str(folder)},
            cwd=folder,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            check=True,
        )

    run("cookie", "create", "cookie")
    for node in rng.sample(nodes, len(nodes)):
        node.spawn()
    wait_until(lambda: all(node.is_ready() for node in nodes), f"the start of {folder.name}")
    run("login", f"https://{rng.choice(nodes[3:]).http}", "--cookie-file=cookie")
    for command in rng.sample(COMMANDS, len(COMMANDS)):
        run(*command.split())


def each_succeeds(site: Site) -> None:
    """The logs of the failed clusters stay. The busy processes end with the scenario."""
    for _ in os.sched_getaffinity(0):
        subprocess.Popen(["sh", "-c", "while :; do :; done"])
    rng, addresses, failed = random.Random(site.seed), free_addresses(18), []
    for number in range(1, CLUSTERS + 1):
        folder, began = site.folder / f"cluster-{number}", time.monotonic()
        folder.mkdir()
        nodes = plan(site.binary, folder, addresses)
        try:
            start_and_command(site.binary, folder, nodes, rng)
            note(f"cluster {number}: {time.monotonic() - began:.1f} s")
        except subprocess.CalledProcessError as error:
            note(f"cluster {number}: {error}\n{error.stderr}")
            failed.append(number)
        for node in nodes:
            node.kill()
            shutil.rmtree(node.data)
        if number not in failed:
            shutil.rmtree(folder)
    print(f"{CLUSTERS - len(failed)} of {CLUSTERS} new clusters have run their first commands")
    equal(failed, [])
