"""Rules give exactly what they name."""

import json
from pathlib import Path

from scenario.checks import equal, eventually, note
from scenario.site import Site

from .cluster import Cluster, basic
from .identities import certificate
from .wire import KafkaConnection

# The argument of openssl after /CN=, and the name that Java 17 gives this subject.
SUBJECTS = {
    "intern/O=Acme": "O=Acme,CN=intern",
    "intern/O=Müller, Inc. /OU=#1+UID=a=b/DC=org/emailAddress=a@b.c": (
        r"1.2.840.113549.1.9.1=#16056140622e63,DC=org,OU=\#1+UID=a\=b,O=Müller\, Inc.\ ,CN=intern"
    ),
}
FAILING = """
(defactor till [] (receive amount -> (reply (+ 1 amount))))
(defsupervisor store :children [{:id :till :start (spawn till)}])
(deftrigger sum :on :salaries [record] (+ 1 (:value record)))
(defactor box [] :durable true
  (receive
    :put -> (append-value :missing 1)
    key -> (do (send (actor :box key) :put) (reply :ok))))
"""
SECRET = "top-secret"


def rules_name_subjects(site: Site) -> None:
    cluster = Cluster(site)
    cluster.pyramids[0].settings.update(tls_client_ca_file=certificate("ca", "clients")[0])
    cluster.start()
    for log in ("common", "own"):
        cluster.run("log", "create", log)
    cluster.run("grant", "*", "--consume", "--log=common")

    def logs(login: str, files: tuple[str, ...] = ()) -> list[str]:
        listed = json.load(cluster.open(login, "GET", "/v1/logs", certificate=files))
        return [log["name"] for log in listed["logs"]]

    for name, subject in SUBJECTS.items():
        files = certificate("intern", name, "ca")
        token = json.load(cluster.open("", "POST", "/v1/tokens", {}, certificate=files))["token"]
        equal(logs("", files), ["common"])
        cluster.run("grant", subject, "--deny", "--operation=all", "--log=common")
        cluster.run("grant", subject, "--consume", "--log=own")
        equal((logs("", files), logs(f"Bearer {token}")), (["own"], ["own"]))
        settings = {
            "bootstrap.servers": cluster.bootstrap,
            "security.protocol": "SSL",
            "ssl.ca.location": cluster.ca_file,
            "ssl.certificate.location": files[0],
            "ssl.key.location": files[1],
        }
        topics = json.loads(cluster.kcat(settings, "-L", "-J").stdout)["topics"]
        equal([one["topic"] for one in topics], ["own"])
    cluster.run("grant", "CN=boss,O=Acme", "--consume", "--log=own")
    impostor = certificate("impostor", "CN=boss,O=Acme/O=Other", "ca")
    equal(cluster.open("", "GET", "/v1/logs", certificate=impostor).status, 401)


def a_monitor_sees_names_but_no_records(site: Site) -> None:
    cluster = Cluster(site).start()
    cluster.run("log", "create", "salaries")
    cluster.run("grant", "Program:payroll", "--consume", "--log=salaries")
    cluster.add_user("monitor", "--operation describe --program payroll --cluster")
    Path("payroll.ba").write_text(FAILING)
    cluster.run("batuta", "deploy", "payroll.ba")
    cluster.run("produce", "salaries", stdin=f"{SECRET}\n")
    status = lambda: str(cluster.get("/v1/programs/payroll")["last_error"])
    eventually(status, lambda text: SECRET in text, "the fault")
    cluster.try_run("actors", "call", "payroll/till", json.dumps(SECRET))
    restarts = lambda: cluster.sql("SELECT restarts FROM sys.actors WHERE id = 'till'")
    eventually(restarts, ["1"].__eq__, "the restart of the actor")
    cluster.run("actors", "call", "payroll.box/first", json.dumps(SECRET))
    warnings = lambda: str(cluster.get("/v1/cluster")["warnings"])
    eventually(warnings, lambda text: SECRET in text, "the blocked message")

    def shows_record(place: str) -> bool:
        if place.startswith("sys."):
            response = cluster.open(basic("monitor"), "POST", "/v1/sql", f"SELECT * FROM {place}")
        else:
            response = cluster.open(basic("monitor"), "GET", place)
        text = response.read().decode()
        assert response.status == 200, text
        return SECRET in text

    places = [
        "/v1/programs",
        "/v1/programs/payroll",
        "/v1/triggers",
        "sys.programs",
        "sys.triggers",
    ]
    others = ["sys.actors", "/v1/actors", "/v1/status", "/v1/cluster"]
    equal(list(filter(shows_record, places + others)), [])
    cluster.run("grant", "monitor", "--operation=read", "--program=payroll")
    equal(list(filter(shows_record, places)), places)

    note("a clean stop loses no event of the audit log")
    for number in range(4):
        cluster.run("log", "create", f"last-{number}")
    cluster.pyramids[0].restart()
    equal(cluster.sql("SELECT count(*) FROM __audit WHERE resource LIKE '%last-%'"), ["4"])

    note("the right to describe the cluster lists all groups")
    cluster.run("group", "reset", "audit", "--log=salaries", "--to-earliest")
    connection = KafkaConnection("10.0.0.1", cluster.tls()).login("monitor")
    groups = lambda: [one["GroupId"] for one in connection.call("ListGroups", 0, {})["Groups"]]
    eventually(groups, [b"audit"].__eq__, "the list of groups")
