"""A user without rights tries every route, Kafka request and system table, through each node.

Its requests name things that exist (`target`) and that do not (`absent`), and must get the same
answers for both. It never names those called `secret`, and no answer may have that word.
"""

import json
import re
import subprocess
from pathlib import Path
from typing import Any

from confluent_kafka import Producer
from nodes import TIMEOUT_S
from scenario.checks import equal, eventually
from scenario.site import Site

from .cluster import Cluster, basic
from .wire import (
    Fields,
    KafkaConnection,
    api_names,
    error_codes,
    fetch_fields,
    produce_fields,
)

ROUTES = Path(__file__).parents[3] / "actors/http/src/routes.rs"
PROGRAM = """
(defactor till [total] (receive :total -> (reply total)))
(register :till (spawn till 0))
(defactor account [cents] :durable true
  (init [] 0)
  (receive [:add n] -> (do (reply n) (recur (+ cents n)))))
(defudf net :: [Float -> Float] [price] price)
(deftrigger watcher :on :NAME [record] nil)
(defn report [] 1)
"""
PROBES = {"/livez", "/readyz", "/startupz"}
# These routes of the registry name no subject. Their lists are filtered.
OF_THE_REGISTRY = {"", "/contexts", "/schemas", "/schemas/types", "/subjects", "/config", "/mode"}
# The files of the console need no login. No file is called "target".
CONSOLE = {"/": 200, "/console/{file}": 404}
FOR_ANY_LOGIN = {"/v1/ids", "/v1/login", "/v1/tokens", "/v1/transactions", "/v1/sql"}
LISTS = {
    "/v1/logs",
    "/v1/groups",
    "/v1/counters",
    "/v1/leases",
    "/v1/programs",
    "/v1/triggers",
    "/v1/actors/{*name}",
}
TRANSACTIONAL_ID_DENIED = 53
DENIED = {29, 30, 31, TRANSACTIONAL_ID_DENIED}
UNKNOWN_TOPIC_ID = 100
KAFKA_WITHOUT_RIGHTS = {"ApiVersions", "DescribeCluster", "ListGroups", "ListTransactions"}
TABLES_WITHOUT_RIGHTS = {"tables", "columns"}
TABLES_OF_THE_CLUSTER = {"nodes", "disks", "mirrors", "actors", "config"}


def nothing_changes_or_leaks(site: Site) -> None:
    cluster = Cluster(site, 3, auto_create_logs="true").start()
    plant(cluster, "secret")
    plant(cluster, "target")
    cluster.add_user("guest")
    equal(cluster.sql("SELECT state FROM sys.transactions"), ["Ongoing"] * 2)
    before = state(cluster)
    for node in cluster.nodes:
        try_routes(cluster, node.host)
    for node in cluster.pyramids:
        try_kafka(cluster, node.host)
        try_sql(cluster, node.host)
    equal(state(cluster), before)
    query = "SELECT DISTINCT protocol FROM __audit WHERE principal = 'User:guest' AND outcome = 'denied' ORDER BY 1"
    eventually(lambda: cluster.audit(query), ["http", "kafka"].__eq__, "the audit log")
    check_partial_rights(cluster)


def plant(cluster: Cluster, name: str) -> None:
    cluster.run("log", "create", name, "--partitions=3")
    cluster.run("produce", name, "--key-separator=:", stdin=f"{name}:secret value")
    cluster.run("group", "reset", name, f"--log={name}", "--to-earliest")
    cluster.run("group", "create", f"{name}-queue", "--share", f"--log={name}")
    cluster.run("counter", "create", name)
    Path("int.avsc").write_text(json.dumps({"type": "int", "doc": name}))
    cluster.run("schema", "add", name, "int.avsc")
    cluster.run("lease", "acquire", name, "--ttl=10m")
    cluster.add_user(name, f"--consume --log {name}")
    cluster.run("grant", name, "--produce", f"--log={name}", f"--transactional-id={name}")
    cluster.run("quota", "set", name, "--produce=1GB")
    Path(f"{name}.ba").write_text(PROGRAM.replace("NAME", name))
    cluster.run("grant", f"Program:{name}", "--consume", f"--log={name}")
    cluster.run("batuta", "deploy", f"{name}.ba")
    cluster.run("actors", "call", f"{name}.account/one", '["add", 5]')
    leave_transaction_open(cluster, name)


def leave_transaction_open(cluster: Cluster, name: str) -> None:
    own = {"transactional.id": name, "transaction.timeout.ms": 900_000}
    producer = Producer({**cluster.kafka_settings(name), **own})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    producer.produce(name, "secret value", partition=0)
    equal(producer.flush(TIMEOUT_S), 0)


def state(cluster: Cluster) -> list[Any]:
    queries = [
        "SELECT name, partitions, copies, records FROM sys.logs WHERE NOT internal",
        "SELECT * FROM sys.log_settings WHERE log IN ('secret', 'target')",
        "SELECT log, partition, log_start, generation FROM sys.partitions WHERE log IN ('secret', 'target')",
        "SELECT group_name, state, members FROM sys.groups",
        "SELECT * FROM sys.group_offsets",
        "SELECT group_name, log, waiting, locked FROM sys.share_partitions",
        "SELECT transactional_id, state, producer_epoch, partitions, groups FROM sys.transactions",
        "SELECT name, value FROM sys.counters",
        "SELECT name, state, version FROM sys.programs",
        "SELECT kind, key, state FROM sys.durable_actors",
        "SELECT program FROM sys.triggers WHERE state = 'paused'",
        "SELECT name FROM sys.nodes",
        "SELECT subject, version, deleted FROM sys.schemas",
    ]
    paths = ["/v1/users", "/v1/rules", "/v1/quotas", "/v1/revocations", "/v1/cluster/settings"]
    lease = cluster.get("/v1/leases/target")["fence"]
    return [lease, *map(cluster.get, paths), *(sorted(cluster.sql(query)) for query in queries)]


def routes() -> list[tuple[str, str]]:
    table = ROUTES.read_text().split("vec![")[1].split("\n    ]")[0].strip().splitlines()
    named = {"describe_group": "get", "reset_offsets": "post", "shares": "post"}
    rows = [re.match(r'\s*\("(.*?)", (?:forwarded\()?(\w+)', line) for line in table]
    found = [(named.get(row[2], row[2]).upper(), row[1]) for row in rows if row]
    equal(len(found), len(table))
    return found


def body_for(method: str, route: str, name: str) -> object:
    if route == "/v1/logs/{name}" and method == "PATCH":
        return {"settings": {"retention.ms": "1"}}
    if route.startswith("/registry") and method != "GET":
        return {"schema": '"long"'} if method == "POST" else {"compatibility": "NONE"}
    bodies = {
        "/v1/logs": {"name": name},
        "/v1/counters": {"name": name, "mode": "exact"},
        "/v1/sql": "SELECT 1",
        "/v1/groups/{name}/offsets": {"log": name, "to": "latest"},
        "/v1/triggers/reset": {"name": f"{name}/watcher", "clear_state": True},
    }
    is_trigger = route.startswith("/v1/triggers/")
    return (
        None
        if method == "GET"
        else bodies.get(route, {"name": f"{name}/watcher"} if is_trigger else {})
    )


def try_routes(cluster: Cluster, host: str) -> None:
    def answer(login: str, method: str, route: str, name: str) -> tuple[int, str]:
        actor = "*" if method == "GET" and route in LISTS else f"{name}/till"
        path = re.sub(r"\{(version|id)\}", "1", route.replace("{*name}", actor))
        path = re.sub(r"\{.*?\}", name, path.replace("{guid}", "0" * 32))
        response = cluster.open(login, method, path, body_for(method, route, name), host)
        text = response.read().decode()
        assert "secret" not in text, (method, path, text)
        return response.status, text.replace(name, "NAME")

    for method, route in routes():
        what = f"{method} {route} on {host}"
        if route in CONSOLE:
            equal(
                answer("", method, route, "target")[0],
                501 if host == cluster.obelisk.host else CONSOLE[route],
            )
            continue
        equal(
            (what, answer("", method, route, "target")[0]), (what, 200 if route in PROBES else 401)
        )
        status, text = answer(basic("guest"), method, route, "target")
        if host == cluster.obelisk.host and status == 501:
            continue
        if route in PROBES | FOR_ANY_LOGIN or route.startswith("/v1/timestamps/"):
            assert status not in (401, 403), (what, text)
        elif method == "GET" and route.removeprefix("/registry") in OF_THE_REGISTRY:
            assert status == 200 and "NAME" not in text, (what, text)
        elif method == "GET" and route in LISTS:
            assert status == 200 and not any(json.loads(text).values()), (what, text)
        else:
            assert status == 403 and "pyralog grant" in text, (what, text)
            equal(answer(basic("guest"), method, route, "absent"), (status, text))


def kafka_fields(api: str, name: str) -> Fields:
    """The values of a request that would succeed with the right."""
    names = {"topicName": name, "groupId": name, "transactionalId": name, "ResourceName": name}
    config = {"ResourceType": 2, "Name": "retention.ms", "Value": "1", "ConfigurationKeys": None}
    rule = {
        "ResourceType": 2,
        "ResourcePatternType": 3,
        "Principal": "User:guest",
        "Host": "*",
        "Operation": 2,
        "PermissionType": 3,
    }
    any_rule = {
        **dict.fromkeys(
            ["ResourceTypeFilter", "PatternTypeFilter", "Operation", "PermissionType"], 1
        ),
        **dict.fromkeys(["ResourceNameFilter", "PrincipalFilter", "HostFilter"]),
    }
    quota = {
        "EntityType": "user",
        "EntityName": name,
        "Key": "producer_byte_rate",
        "Value": 1.0,
        "MatchType": 2,
        "Match": None,
    }
    special: dict[str, Fields] = {
        "Produce": produce_fields(name, b"x"),
        "Fetch": fetch_fields(name),
        "ApiVersions": {"ClientSoftwareName": "test", "ClientSoftwareVersion": "1"},
        "FindCoordinator": {"Key": name, "CoordinatorKeys": name},
        "JoinGroup": {"SessionTimeoutMs": 10_000, "MemberId": "", "GroupInstanceId": None},
        "ListGroups": {"StatesFilter": "Empty", "TypesFilter": "classic"},
        "InitProducerId": {"transactionalId": None, "TransactionTimeoutMs": 60_000},
        "ListTransactions": {"StateFilters": [], "ProducerIdFilters": []},
        "ConsumerGroupHeartbeat": {
            "RebalanceTimeoutMs": 10_000,
            "ServerAssignor": "uniform",
            "TopicPartitions": [],
        },
        "ShareFetch": {"Batches": [], "Forgotten": []},
        "ShareAcknowledge": {"Batches": []},
        "CreatePartitions": {"Count": 4, "Assignments": None},
        "DeleteRecords": {"Offset": -1},
        "DescribeConfigs": config,
        "AlterConfigs": config,
        "IncrementalAlterConfigs": config,
        "CreateAcls": rule,
        "DescribeAcls": any_rule,
        "DeleteAcls": any_rule,
        "DescribeClientQuotas": quota,
        "AlterClientQuotas": quota,
        "DescribeUserScramCredentials": {"Name": name},
        "AlterUserScramCredentials": {
            "Name": name,
            "Mechanism": 1,
            "Iterations": 4096,
            "SaltedPassword": bytes(32),
        },
    }
    return {**names, **special.get(api, {})}


def try_kafka(cluster: Cluster, host: str) -> None:
    connection, names = KafkaConnection(host, cluster.tls()).login("guest"), api_names()

    def answer(api: str, version: int, fields: Fields) -> Any:
        response = connection.call(api, version, fields)
        assert "secret" not in repr(response), (api, version, response)
        return response

    for offered in answer("ApiVersions", 0, {})["ApiKeys"]:
        api = names[offered["ApiKey"]]
        for version in (
            range(offered["MinVersion"], offered["MaxVersion"] + 1)
            if not api.startswith("Sasl")
            else []
        ):
            target, absent = (
                answer(api, version, kafka_fields(api, name)) for name in ("target", "absent")
            )
            equal(repr(target), repr(absent).replace("absent", "target"))
            codes = error_codes(target)
            if api == "DescribeLogDirs" and version < 3:
                # These versions have no error code.
                assert not any(target.values()), target
            elif api in KAFKA_WITHOUT_RIGHTS:
                assert not codes, (api, version, target)
            elif api == "Fetch" and version >= 13:
                # These versions name no topic. The ids of real logs are tried below.
                equal(codes, {UNKNOWN_TOPIC_ID})
            else:
                assert codes and codes <= DENIED, (api, version, target)
            everything = {
                **kafka_fields(api, "target"),
                **dict.fromkeys(["Topics", "Users", "TopicPartitions"]),
            }
            answer(api, version, everything)
            if api == "InitProducerId" or (api == "FindCoordinator" and version > 0):
                for name in ("target", "absent"):
                    fields = {**kafka_fields(api, name), "transactionalId": name, "KeyType": 1}
                    equal(error_codes(answer(api, version, fields)), {TRANSACTIONAL_ID_DENIED})
    for name in ("secret", "target"):
        by_id = {
            "Name": None,
            "TopicId": bytes.fromhex(cluster.get(f"/v1/logs/{name}")["topic_id"]),
        }
        for api, version in [("Metadata", 12), ("DeleteTopics", 6)]:
            assert error_codes(answer(api, version, by_id)) & {29, UNKNOWN_TOPIC_ID}
        for version in range(13, 17):
            equal(error_codes(answer("Fetch", version, {**fetch_fields(""), **by_id})), {29})


def sql_as(cluster: Cluster, user: str, query: str, host: str = "10.0.0.1") -> tuple[int, str]:
    response = cluster.open(basic(user), "POST", "/v1/sql", {"query": query, "format": "csv"}, host)
    text = response.read().decode()
    assert "secret" not in text, (query, text)
    return response.status, text


def try_sql(cluster: Cluster, host: str) -> None:
    for table in cluster.sql("SELECT name FROM sys.tables"):
        status, text = sql_as(cluster, "guest", f"SELECT * FROM sys.{table}", host)
        equal((table, status), (table, 403 if table in TABLES_OF_THE_CLUSTER else 200))
        assert status == 403 or table in TABLES_WITHOUT_RIGHTS or len(text.splitlines()) == 1, text
    for query in [
        "SHOW TABLES",
        "SHOW FUNCTIONS",
        *(f"SELECT * FROM information_schema.{one}" for one in ("columns", "routines", "views")),
    ]:
        status, text = sql_as(cluster, "guest", query, host)
        assert status == 200 and not re.search(r"target\.net|,target\b", text), text[:500]
    for form in [
        "SELECT count(*) FROM {}",
        "DESCRIBE {}",
        "EXPLAIN SELECT * FROM log.{}",
        "SELECT {}.net(1.0)",
    ]:
        status, text = sql_as(cluster, "guest", form.format("target"), host)
        assert status in (400, 403), text
        equal(sql_as(cluster, "guest", form.format("absent"), host)[0], status)
    for query in [
        "SELECT * FROM secre",
        "SELECT secre.net(1.0)",
        "SELECT * FROM __programs",
        "SELECT * FROM __audit",
    ]:
        assert sql_as(cluster, "guest", query, host)[0] in (400, 403), query


def check_partial_rights(cluster: Cluster) -> None:
    """A right on one thing shows nothing of the things that it refers to."""
    cluster.run("group", "reset", "target", "--log=secret", "--to-earliest")
    cluster.run("grant", "guest", "--consume", "--group=target")
    cluster.run("grant", "guest", "--operation=describe", "--log=target")
    for node in cluster.pyramids:
        group = (
            cluster.open(basic("guest"), "GET", "/v1/groups/target", host=node.host).read().decode()
        )
        assert '"log":"target"' in group and "secret" not in group, group
        reset = {"log": "target", "to": "latest"}
        equal(
            cluster.open(
                basic("guest"), "POST", "/v1/groups/target/offsets", reset, node.host
            ).status,
            403,
        )
        equal(
            sql_as(cluster, "guest", "SELECT DISTINCT log FROM sys.group_offsets", node.host),
            (200, "log\ntarget\n"),
        )
        equal(sql_as(cluster, "guest", "SELECT count(*) FROM target", node.host)[0], 403)
    cluster.run("grant", "guest", "--operation=all", "--log=*")
    equal(sql_as(cluster, "guest", "SELECT count(*) FROM __programs")[0], 403)
    curl = [
        "curl",
        "-sf",
        "--cacert",
        str(cluster.ca_file),
        "-H",
        f"Authorization: {basic('guest')}",
    ]
    assert b"secret value" in subprocess.check_output(
        [*curl, "https://10.0.0.2:8080/v1/logs/secret/keys/secret"]
    )
