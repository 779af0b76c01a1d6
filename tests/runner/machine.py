"""What this machine can test. The reason of an ignored test names what the test needs."""

import os
import re
import subprocess
from functools import cache

# A word in a reason, the shell command that checks it, and what the user must do otherwise.
NEEDS = {
    "root": ('[ "$(id -u)" = 0 ] && unshare --net true', "needs root"),
    "loop devices": ("losetup -f", "needs loop devices"),
    "namespaces": (
        "unshare --map-root-user --net --pid --fork --mount-proc ip link set lo up",
        "needs root, or a system that allows user namespaces",
    ),
    "Node": (
        "command -v npm && node -e 'process.exit(+(parseInt(process.versions.node) < 26))'",
        "needs Node 26 or newer, and npm",
    ),
    "Go": ("command -v go && grep -x ID=debian /etc/os-release", "needs Go, on Debian"),
    "Chromium": ("command -v chromium || command -v google-chrome", "needs Chromium"),
    "PostgreSQL": ("ls /usr/lib/postgresql/*/bin/initdb", "needs the server of PostgreSQL"),
    "fixed addresses": ("setarch -R true", "needs a system that allows `setarch -R`"),
    "faketime": ("command -v faketime", "needs faketime"),
    "MinIO": ("command -v minio", "needs the server of MinIO in PATH"),
    "xfs": ("grep -w xfs /proc/filesystems", "the kernel has no xfs"),
    "overlay": ("grep -w overlay /proc/filesystems", "the kernel has no overlay"),
}
OPTIONAL_IN_CI = {"xfs", "overlay", "MinIO", "Go", "fixed addresses"}


@cache
def has(need: str) -> bool:
    command = ["timeout", "60", "sh", "-c", NEEDS[need][0]]
    return subprocess.run(command, capture_output=True).returncode == 0


def lacks(reason: str) -> str | None:
    """Why a test with this reason cannot run here, if it cannot."""
    named = (need for need in NEEDS if re.search(rf"\b{need}\b", reason))
    return next((NEEDS[need][1] for need in named if not has(need)), None)


def lacks_for_ci() -> str | None:
    return lacks(", ".join(NEEDS.keys() - OPTIONAL_IN_CI))


def processors() -> int:
    return len(os.sched_getaffinity(0))
