"""Runs a process in namespaces of its own.

Its network has only loopback, so no request can reach a cloud. When the process ends, the kernel
ends all that it has started. Its environment has no keys and no proxy settings.
"""

import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

INSIDE = "--inside-namespaces"


def command(module: str, *arguments: str) -> list[str]:
    """The command that runs a Python module in isolation, with the further flag `INSIDE`."""
    target = os.environ.get("CARGO_TARGET_DIR", Path(__file__).resolve().parents[3] / "target")
    return [
        *["unshare", "--net", "--pid", "--kill-child", "--mount-proc"],
        *([] if os.geteuid() == 0 else ["--map-root-user"]),
        *["env", "-i", f"PATH={os.environ['PATH']}:/sbin:/usr/sbin", f"CARGO_TARGET_DIR={target}"],
        f"PYTHONPATH={Path(__file__).resolve().parents[1]}",
        f"PYRALOG_BUG={os.environ.get('PYRALOG_BUG', '')}",
        *[sys.executable, "-u", "-m", module, *arguments, INSIDE],
    ]


def start_loopback() -> None:
    """Refuses to go on in a network that has an interface up already."""
    if subprocess.check_output(["ip", "link", "show", "up"]).strip():
        raise SystemExit("this is not a new network namespace")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def end_other_processes() -> None:
    """The kernel would end them too, but would then count their processor time for nobody."""
    if os.getpid() != 1:
        raise SystemExit("this is not the first process of a namespace")
    with suppress(ProcessLookupError, ChildProcessError):
        os.kill(-1, signal.SIGKILL)
        while True:
            os.wait()
