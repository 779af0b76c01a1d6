"""kcat: transactions. A run commits at the end of its input, and aborts at a signal."""

import subprocess
import sys

from harness import PATIENCE_S, Suite
from transactions import PARTITIONS, TransactionChecks

from kcat import NAME, VERSION, KcatFailed, kcat

# The default partitioner puts these keys into different partitions.
KEYS = [b"d", b"a"]
# kcat reads its input in blocks, and skips empty lines.
PADDING = b"\n" * 4096


class Reader:
    def __init__(self, address: str, name: str, isolation: str = "read_committed") -> None:
        self.arguments = [address, "-t", name, f"-Xisolation.level={isolation}"]

    def poll(self) -> list[tuple[int, bytes]]:
        lines, _ = kcat(*self.arguments, "-C", "-e", "-Xfetch.wait.max.ms=50", "-f", "%p %s\n")
        return [(int(at), value.encode()) for at, value in map(str.split, lines.splitlines())]

    def close(self) -> None:
        pass


class Writer:
    def __init__(self, address: str, name: str) -> None:
        self.command = [
            "kcat",
            "-b",
            address,
            "-P",
            "-K:",
            "-t",
            name,
            f"-Xtransactional.id={name}",
        ]
        self.uncommitted = Reader(address, name, "read_uncommitted")

    def begin_with(self, value: bytes) -> None:
        self.process = subprocess.Popen(
            self.command, bufsize=0, stdin=subprocess.PIPE, stderr=subprocess.PIPE
        )
        self.process.stdin.write(b"".join(b"%s:%s\n" % (key, value) for key in KEYS) + PADDING)
        # The time limit of the check ends the wait.
        while not {(at, value) for at in PARTITIONS} <= set(self.uncommitted.poll()):
            assert self.process.poll() is None, self.process.stderr.read()

    def commit(self) -> None:
        self._end("Transaction successfully committed")

    def abort(self) -> None:
        self.process.terminate()
        self._end("Aborting transaction")

    def _end(self, expected: str) -> None:
        output = self.process.communicate(timeout=PATIENCE_S)[1].decode()
        if expected not in output or "ERROR" in output:
            raise KcatFailed(output)

    def is_fenced(self, error: Exception) -> bool:
        return "fenced by a newer instance" in str(error)

    def close(self) -> None:
        self.process.kill()


if __name__ == "__main__":
    suite = Suite(NAME, VERSION, "transactions")
    TransactionChecks(suite, sys.argv[1], Writer, Reader)
    suite.not_offered("transaction-offsets")
    suite.run()
