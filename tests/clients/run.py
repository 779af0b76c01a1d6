"""Runs real Kafka clients against a node or a cluster, side by side.

    run.py [--only CLIENT] [--write] ADDRESS [ADDRESS …]

The addresses are those of all Pyramids of the cluster. The clients start with
different ones: the first client with the first address, and so on.

Every client and theme is a process of its own, with topics and groups of its
own. The table of what came out has to be the one in `docs/clients.md`;
`--write` makes it so. Folders with the clients' packages are below
`$CARGO_TARGET_DIR`: `clients` is a virtual environment of Python and
`clients-node` has the packages of Node.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle
from pathlib import Path

import table

HERE = Path(__file__).parent
DOCUMENT = HERE.parent.parent / "docs/clients.md"
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", HERE.parents[1] / "target"))
THEMES = ["groups", "records", "admin", "transactions"]  # the longest first
CLIENTS = ["kcat", "kafka_python", "kafkajs", "confluent", "aio", "platformatic"]
AT_ONCE = 6  # most of the time, a suite waits


def suites(addresses):
    """The command of every suite, the slowest theme first, by name."""
    packages = TARGET / "clients-node"
    # Node looks for packages in the folders above a file.
    shutil.copytree(HERE / "node", packages / "suites", dirs_exist_ok=True)
    shutil.copy(HERE / "features.json", packages)
    address_of = dict(zip(CLIENTS, cycle(addresses), strict=False))
    found = {}
    for theme in THEMES:
        for client in ["confluent", "kafka_python", "aio", "kcat"]:
            suite = [sys.executable, "-m", f"{client}.{theme}"]
            found[f"{client} {theme}"] = [*suite, address_of[client]]
        for client in ["kafkajs", "platformatic"]:
            suite = packages / f"suites/{client}/{theme}.mjs"
            found[f"{client} {theme}"] = ["node", suite, address_of[client]]
    return found


def run(name, command, report, nodes):
    """Runs a suite to its end, then shows what it said. True if nothing failed.

    Each check of a suite has a limit against hangs.
    """
    environment = os.environ | {
        "CLIENTS_REPORT": str(report),
        "CLIENTS_NODES": str(nodes),
        "CLIENTS_PYTHON": sys.executable,
        "CLIENTS_PYTHON_FOLDER": str(HERE / "python"),
        "NODE_NO_WARNINGS": "1",
    }
    begun = time.monotonic()
    process = subprocess.run(
        command,
        cwd=HERE / "python",
        env=environment,
        text=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    )
    said = process.stdout
    if process.returncode and "FAILED " not in said:
        said += f"FAILED {name}: the suite ended with {process.returncode} before its last check\n"
    took_s = time.monotonic() - begun
    print(f"--- {name} ({took_s:.0f} s)\n{said}", end="", flush=True)
    return process.returncode == 0


def main():
    arguments = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    arguments.add_argument("--only", metavar="CLIENT", help="this client's suites, no table")
    arguments.add_argument("--write", action="store_true", help="write the table")
    arguments.add_argument("addresses", metavar="ADDRESS", nargs="+")
    arguments = arguments.parse_args()
    commands = {
        name: command
        for name, command in suites(arguments.addresses).items()
        if not arguments.only or name.startswith(f"{arguments.only} ")
    }
    with tempfile.TemporaryDirectory() as folder:
        report = Path(folder) / "report"
        report.touch()
        with ThreadPoolExecutor(AT_ONCE) as pool:
            nodes = len(arguments.addresses)
            passed = list(pool.map(lambda item: run(*item, report, nodes), commands.items()))
        lines = [json.loads(line) for line in report.read_text().splitlines()]
    for line in lines:
        if line["outcome"] == "failed":
            print("FAILED", line["client"], line["theme"], line["check"], line["note"])
    if not all(passed):
        return 1
    if arguments.only:
        return 0
    return table.settle(lines, DOCUMENT, arguments.write)


if __name__ == "__main__":
    sys.exit(main())
