"""Workers of both protocols on three nodes, while nodes and workers are killed."""

import random
import subprocess
import sys
from pathlib import Path

from scenario.checks import equal, eventually, note
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.site import Site

from .group import Group, produce

PROTOCOLS = ["kafka", "kafka", "http", "http"]


def workers_share_a_queue_under_faults(jobs: int, kills: int, site: Site) -> None:
    cluster, chance = Cluster(site, 3).start(), random.Random(site.seed)
    log = Log(cluster, "jobs").create({}, partitions=3, replication_factor=3)
    group = Group(cluster).create("--lock=3s", "--attempts=100", "--backoff=100ms..500ms")
    http = ",".join(node.http for node in cluster.running())
    addresses = {"kafka": cluster.bootstrap(), "http": http}
    files: list[Path] = []

    def start(protocol: str) -> subprocess.Popen[bytes]:
        files.append(site.folder / f"{protocol}-{len(files)}.jobs")
        with files[-1].open("w") as out:
            command = [sys.executable, "-m", "queues.worker", protocol, addresses[protocol]]
            return subprocess.Popen(command, stdout=out)

    def wait_for_work(left_max: int) -> None:
        def left() -> int:
            found = cluster.get(group.path)["share"]["partitions"]
            counts = [it[name] for it in found for name in ["waiting", "locked", "delayed"]]
            return jobs if None in counts or not counts else int(sum(counts))

        now = jobs + 1
        while now > left_max:
            now = eventually(left, lambda it: it < now or it <= left_max, "progress")

    workers, share = [start(protocol) for protocol in PROTOCOLS], jobs // (kills + 1)
    eventually(lambda: cluster.get(group.path)["member_count"], lambda it: it == 2, "the members")
    with cluster.expecting_outages():
        for step in range(kills + 1):
            produce(
                cluster, "jobs", range(step * share, jobs if step == kills else (step + 1) * share)
            )
            wait_for_work(share * 3 // 4)
            if step == kills:
                cluster.add_pyramids(1)
                cluster.run("node", "drain", chance.choice(list(cluster.pyramids)[:3]))
                break
            name = log.leader() if step % 2 == 0 else chance.choice(list(cluster.pyramids))
            cluster.kill(name)
            at = (1 + step) % len(workers)
            workers[at].kill()
            workers[at] = start(PROTOCOLS[at])
            wait_for_work(share // 2)
            cluster.start_pyramids(name)
            for one in log, Log(cluster, "__share_group_state"):
                one.wait_in_sync()
        wait_for_work(0)
    equal([worker.poll() for worker in workers], [None] * len(workers))
    for worker in workers:
        worker.kill()

    done: set[int] = set()
    last_take: dict[int, float] = {}
    confirmed: dict[int, float] = {}
    by_protocol = dict.fromkeys(PROTOCOLS, 0)
    for file in files:
        # A kill can cut the last line.
        for event, time_s, *numbers in map(str.split, file.read_text().split("\n")[:-1]):
            for job in map(int, numbers):
                if event == "took":
                    last_take[job] = max(last_take.get(job, 0), float(time_s))
                elif event == "accepting":
                    done.add(job)
                else:
                    assert job not in confirmed, f"job {job} has two confirmed acceptances"
                    confirmed[job] = float(time_s)
                    by_protocol[file.name.partition("-")[0]] += 1
    note(f"confirmed acceptances: {by_protocol}")
    equal(set(range(jobs)) - done, set())
    equal([job for job, time_s in confirmed.items() if last_take[job] > time_s], [])
    assert all(by_protocol.values()), by_protocol
