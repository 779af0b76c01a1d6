"""libpq logs in to a secure node with a password, a token and a certificate."""

import psycopg
from scenario.checks import TIMEOUT_S, equal
from scenario.secure import PASSWORD, SecureCluster
from scenario.site import Site
from security.identities import certificate

from .postgres import Connection, fails, rows


def libpq_logs_in(site: Site) -> None:
    cluster = SecureCluster(site, sql_addr="10.0.0.1:5433", tls_client_ca_file="clients.pem")
    certificate("clients", "authority")
    cluster.start()
    cluster.run("log", "create", "salaries", "--schema=n BIGINT")
    cluster.add_user("reader")

    def connect(more: str) -> Connection:
        common = f"host=10.0.0.1 port=5433 sslmode=verify-full sslrootcert={cluster.ca_file}"
        return psycopg.connect(f"{common} {more}", autocommit=True, connect_timeout=TIMEOUT_S)

    login, token = f"user=reader password='{PASSWORD}'", cluster.admin.split()[1]
    for words, attempt in [
        ("needs TLS", f"{login} sslmode=disable"),
        ("needs TLS", f"user=:token password={token} sslmode=disable"),
        ("the user or the password is wrong", "user=reader password=wrong"),
        ("the user or the password is wrong", "user=nobody password=wrong"),
        ("the token is invalid", "user=admin password=wrong"),
    ]:
        fails(None, words, lambda: connect(attempt))
    equal(
        rows(
            connect(f"user=:token password={token}"), "SELECT current_user, count(*) FROM salaries"
        ),
        [("admin", 0)],
    )
    proof = "sslcert={} sslkey={}".format(*certificate("robot", "robot", "clients"))
    equal(rows(connect(f"user=robot {proof}"), "SELECT current_user"), [("robot",)])
    fails(None, "password", lambda: connect(f"user=reader {proof}"))
    equal(rows(connect(login), "SELECT current_user"), [("reader",)])
