"""The files for Grafana and Prometheus, and the counters of the charts, agree with `/metrics`."""

import json
import re
from pathlib import Path

from scenario.checks import equal, eventually
from scenario.site import Site
from tiering.cluster import Cluster
from tiering.log import Log
from tiering.servers.folder import Folder
from tiering.servers.web import send

from .data import append, deploy_notes

FOLDER = Path(__file__).parents[3] / "bin/package/monitoring"


def dashboard_and_alerts_use_real_metrics(site: Site) -> None:
    cluster = Cluster(site, Folder(site.folder))
    append(Log(cluster, "events").create({}), [{"value": "x" * 1000}] * 7)
    cluster.run("group", "reset", "readers", "--log=events", "--to-earliest")
    deploy_notes(cluster)
    panels = json.loads((FOLDER / "grafana-dashboard.json").read_text())["panels"]
    alerts = re.findall("expr: (.*)", (FOLDER / "prometheus-alerts.yaml").read_text())
    assert panels and alerts
    expressions = [*alerts, *(target["expr"] for panel in panels for target in panel["targets"])]
    used = set(re.findall(r"\b(?:pyralog|process)_\w+", " ".join(expressions)))

    def missing() -> set[str]:
        text = send(cluster.running()[0].http, "GET", "/metrics", None).body.decode()
        return used - set(re.findall(r"^\w+", text, re.MULTILINE))

    eventually(missing, lambda names: not names, "the metrics")
    (activity,) = (
        node["activity"] for node in cluster.get("/v1/cluster/activity")["nodes"] if node["here"]
    )
    equal(activity["records"], 7)
    assert (
        activity["written_bytes"] > 7000 and activity["commits"] and activity["commit_seconds"]
    ), activity
