"""Measures TLS with logins beside plaintext. `tests/speed/security` runs this module."""

import json
import os
import statistics
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path
from typing import Any

from scenario import isolation
from scenario.log import Log
from scenario.secure import SecureCluster, basic
from scenario.site import Site

ROUNDS = 7
LOADS = {
    "batches": ["--batch-bytes=1000000", "--in-flight=4"],
    "single records": ["--batch-bytes=1", "--in-flight=1"],
}


def restart(cluster: SecureCluster, is_secure: bool) -> None:
    for node in cluster.nodes:
        node.kill()
        node.settings["insecure"] = str(not is_secure).lower()
    cluster.start_processes()
    cluster.wait_for_links()
    cluster.wait_for_leaders()


def measure(cluster: SecureCluster, copies: int, load: str, token: str | None) -> Any:
    cluster.run("log", "create", "bench", f"--replication-factor={copies}")
    cluster.run("produce", "bench", stdin="first")
    login = {"PYRALOG_TOKEN": token, "PYRALOG_CA_FILE": str(cluster.ca_file)} if token else {}
    # The run without a token must not find the stored login.
    login["XDG_CONFIG_HOME"] = str(cluster.folder / "empty")
    command = [
        cluster.binary,
        "bench",
        "produce",
        f"--bootstrap={cluster.pyramids[Log(cluster, 'bench').leader()].kafka}",
        "--seconds=2",
        "-o",
        "json",
    ]
    report = json.loads(
        subprocess.check_output([*command, *LOADS[load]], env={**os.environ, **login})
    )
    cluster.run("log", "delete", "bench")
    return report


@contextmanager
def failing_logins(cluster: SecureCluster) -> Iterator[None]:
    ended = threading.Event()

    def guess(host: str) -> None:
        while not ended.is_set():
            cluster.open(basic("shop", "wrong password"), "GET", "/v1/login", host=host).read()

    threads = [threading.Thread(target=guess, args=[node.host]) for node in cluster.running() * 4]
    for thread in threads:
        thread.start()
    yield
    ended.set()
    for thread in threads:
        thread.join()


def compare(cluster: SecureCluster) -> None:
    cluster.add_user("shop", "--produce --log bench")
    token = json.load(cluster.open(basic("shop"), "POST", "/v1/tokens"))["token"]
    cases = [(copies, load, False) for load in LOADS for copies in (1, 3)]
    figures: dict[tuple[int, str, bool], dict[bool, list[float]]] = {}
    for _ in range(ROUNDS):
        for is_secure in (False, True):
            restart(cluster, is_secure)
            for case in [*cases, (1, "single records", True)]:
                copies, load, has_guesses = case
                with failing_logins(cluster) if has_guesses and is_secure else nullcontext():
                    results = measure(cluster, copies, load, token if is_secure else None)
                figure = (
                    results["megabytes_per_second"]
                    if load == "batches"
                    else results["latency_ms"]["p50"]
                )
                figures.setdefault(case, {False: [], True: []})[is_secure].append(figure)
    for (copies, load, has_guesses), found in figures.items():
        ratios = sorted(secure / plain for plain, secure in zip(found[False], found[True]))
        plain, secure = (statistics.median(found[is_secure]) for is_secure in (False, True))
        print(
            f"{load}, copies {copies}{', failing logins' * has_guesses}: plaintext {plain:.3f}, "
            f"secure {secure:.3f} {'MB/s' if load == 'batches' else 'ms'}, "
            f"ratio {statistics.median(ratios):.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f})"
        )


def main() -> None:
    binary = os.path.abspath(sys.argv[1])
    if isolation.INSIDE in sys.argv:
        isolation.start_loopback()
        return compare(SecureCluster(Site(binary, Path(sys.argv[2])), 3).start())
    with tempfile.TemporaryDirectory(prefix="pyralog-security-") as folder:
        subprocess.run(isolation.command("security.speed", binary, folder), check=True)


if __name__ == "__main__":
    main()
