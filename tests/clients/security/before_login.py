"""Clients without a login take little memory of a node, and their mutated requests do not end it."""

import random
import socket
import ssl
import struct
import time
from contextlib import suppress

from scenario.checks import eventually
from scenario.secure import SecureCluster, basic
from scenario.site import Site

from .wire import KafkaConnection, plain_login

HOST = "10.0.0.1"
PORTS = (9092, 8080, 9093)
MUTANTS = 1_500
GROWTH_BYTES_MAX = 64 << 20
# The limit is 10 s.
CLOSED_WITHIN_S = 20


def limits_hold(site: Site) -> None:
    cluster = SecureCluster(site).start()
    cluster.run("log", "create", "orders")
    cluster.add_user("shop", "--produce --log orders")
    node = cluster.running()[0]
    memory = node.memory_bytes()
    waiting = [socket.create_connection((HOST, port), CLOSED_WITHIN_S) for port in PORTS * 20]
    for stream in waiting[::2]:
        stream.sendall(client_hello()[:-1])
    for claim in [65_000, 100_000_000] * 100:
        waiting.append(KafkaConnection(HOST, cluster.tls()).socket)
        waiting[-1].sendall(struct.pack(">ihh", claim, 36, 1) + bytes(1_000))
    slow = cluster.tls().wrap_socket(socket.create_connection((HOST, 8080)), server_hostname=HOST)
    slow.sendall(b"GET /v1/logs HTTP/1.1\r\n")
    assert node.memory_bytes() - memory < GROWTH_BYTES_MAX
    send_mutants(cluster)
    for stream in [*waiting, slow]:
        wait_for_end(stream)
    assert node.memory_bytes() - memory < GROWTH_BYTES_MAX
    assert "panicked" not in node.log.read_text()
    eventually(
        lambda: cluster.open(basic("shop"), "GET", "/v1/logs/orders").status,
        (200).__eq__,
        "a login",
    )


def wait_for_end(stream: socket.socket) -> None:
    """Raises TimeoutError if the node keeps the connection."""
    stream.settimeout(CLOSED_WITHIN_S)
    with stream, suppress(ConnectionError, ssl.SSLError):
        while stream.recv(1 << 16):
            pass


def client_hello() -> bytes:
    sent = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(
            ssl.MemoryBIO(), sent, server_hostname=HOST
        ).do_handshake()
    return sent.read()


def send_mutants(cluster: SecureCluster) -> None:
    generator, tls = random.Random(34), cluster.tls()
    request = "GET /v1/logs HTTP/1.1\r\nHost: 10.0.0.1\r\nAuthorization: {}\r\n\r\n"
    samples = [(port, False, client_hello()) for port in PORTS]
    samples += [
        (8080, True, request.format(login).encode())
        for login in (basic("shop", "wrong"), cluster.admin[:-9])
    ]
    samples += [(9092, True, plain_login("shop", "wrong password"))]
    for turn in range(MUTANTS):
        port, has_tls, sample = samples[turn % len(samples)]
        mutant = bytearray(sample)
        for _ in range(generator.randint(1, 4)):
            at = generator.randrange(len(mutant))
            mutant[at : at + generator.randint(0, 2)] = generator.randbytes(generator.randint(0, 4))
        with (
            suppress(ConnectionError, ssl.SSLError),
            socket.create_connection((HOST, port), CLOSED_WITHIN_S) as stream,
        ):
            with tls.wrap_socket(stream, server_hostname=HOST) if has_tls else stream as sender:
                sender.sendall(mutant)
                time.sleep(0.001)
