"""Hosts at 10.0.0.1 and up, each in a network namespace. This process is at 10.0.0.254."""

import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

ALL_PROTOCOLS = 3


def run(command: str) -> None:
    subprocess.run(command.split(), check=True)


def without_ipv6_address(device: str) -> None:
    """The address would become valid after a second or two. Chromium then ends its requests."""
    if Path("/proc/sys/net/ipv6").exists():
        run(f"ip link set {device} addrgenmode none")


def create_hosts(count: int) -> list[str]:
    """Returns the addresses. The scenario has its own mounts, so nothing stays behind."""
    run("mount -t tmpfs none /run")
    run("ip link add bridge0 type bridge")
    without_ipv6_address("bridge0")
    run("ip address add 10.0.0.254/24 dev bridge0")
    run("ip link set bridge0 up")
    for number in range(1, count + 1):
        address = f"10.0.0.{number}"
        run(f"ip netns add {address}")
        run(f"ip link add port{number} type veth peer name eth0 netns {address}")
        without_ipv6_address(f"port{number}")
        run(f"ip link set port{number} master bridge0 up")
        run(f"ip -n {address} address add {address}/24 dev eth0")
        run(f"ip -n {address} link set eth0 up")
        run(f"ip -n {address} link set lo up")
    return [f"10.0.0.{number}" for number in range(1, count + 1)]


def on_host(address: str) -> list[str]:
    """The prefix of a command that runs on a host, with a host name of its own."""
    rename = f'hostname host-{address.rsplit(".")[-1]} && exec "$@"'
    return ["nsenter", f"--net=/run/netns/{address}", "unshare", "--uts", "sh", "-c", rename, "-"]


@contextmanager
def capture() -> Iterator[list[bytes]]:
    """Collects the packets between all hosts, and between them and this process."""
    packets: list[bytes] = []
    ended = threading.Event()
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ALL_PROTOCOLS)) as raw:
        raw.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32 << 20)
        raw.settimeout(0.1)

        def collect() -> None:
            while not ended.is_set():
                try:
                    packets.append(raw.recv(1 << 17))
                except TimeoutError:
                    continue

        collector = threading.Thread(target=collect, daemon=True)
        collector.start()
        try:
            yield packets
        finally:
            ended.set()
            collector.join()


def routes_with(text: bytes, packets: list[bytes]) -> set[str]:
    """Where the text was readable: "client", "node" (between nodes), both or neither."""
    found = [packet for packet in packets if text in packet]
    own = socket.inet_aton("10.0.0.254")
    return {"client" if own in (packet[26:30], packet[30:34]) else "node" for packet in found}
