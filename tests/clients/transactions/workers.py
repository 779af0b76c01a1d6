"""Client processes that are killed, paused and restarted."""

import signal
import subprocess
import sys
import threading
from collections.abc import Sequence
from itertools import count
from pathlib import Path

from scenario.checks import TIMEOUT_S
from scenario.cluster import Cluster
from scenario.runner import tail

# A worker ends with this code after an error that the faults explain.
EXIT_RESTART = 75


class Workers:
    """Runs `python -m MODULE SERVERS NAME INSTANCE` for each name. No instance number repeats.

    The instances of a name share an output file. Each commit adds the word `committed` to it.
    """

    def __init__(self, cluster: Cluster, module: str, names: Sequence[str]) -> None:
        self.folder, self.names = cluster.folder, names
        self.command = [sys.executable, "-u", "-m", module, cluster.bootstrap()]
        self.instances, self.lock = count(1), threading.Lock()
        self.current = {name: self.spawn(name) for name in names}
        self.paused: list[subprocess.Popen[bytes]] = []

    def output(self, name: str) -> Path:
        return self.folder / f"{name}.out"

    def spawn(self, name: str) -> subprocess.Popen[bytes]:
        command = [*self.command, name, str(next(self.instances))]
        with self.output(name).open("a") as output, (self.folder / f"{name}.log").open("a") as log:
            return subprocess.Popen(command, stdout=output, stderr=log)

    def commits(self) -> dict[str, int]:
        return {name: self.output(name).read_text().count("committed") for name in self.names}

    def restart_ended(self) -> None:
        with self.lock:
            for name, process in self.current.items():
                if (code := process.poll()) is not None:
                    assert code in (EXIT_RESTART, -signal.SIGKILL), (
                        f"{name} has ended with {code}: {tail(self.folder / f'{name}.log', 1)}"
                    )
                    self.current[name] = self.spawn(name)

    def kill(self, name: str) -> None:
        self.current[name].kill()

    def pause(self, name: str) -> None:
        process = self.current[name]
        process.send_signal(signal.SIGSTOP)
        self.paused.append(process)

    def replace(self, name: str) -> None:
        """The old instance continues after `resume`, until it is fenced."""
        with self.lock:
            self.pause(name)
            self.current[name] = self.spawn(name)

    def resume(self) -> None:
        for process in self.paused:
            process.send_signal(signal.SIGCONT)

    def kill_all(self) -> None:
        for process in [*self.current.values(), *self.paused]:
            process.kill()
            process.wait(TIMEOUT_S)
