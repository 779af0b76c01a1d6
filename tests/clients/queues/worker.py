"""A worker that runs until it is killed. Usage: python -m queues.worker kafka|http ADDRESSES.

Each line of its output has an event, a time, and the numbers of the jobs. The events are `took`,
`accepting` before an acceptance is sent, and `accepted` after its confirmation. The worker
releases the first attempt of one job in a hundred.
"""

import json
import random
import sys
import time
from contextlib import suppress
from http.client import HTTPException
from typing import Any

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer
from scenario.web import send


def say(event: str, time_s: float, jobs: list[int]) -> None:
    if jobs:
        print(event, time_s, *jobs, flush=True)


def fails(job: int, attempt: int) -> bool:
    return job % 100 == 0 and attempt == 1


def work_over_kafka(addresses: str) -> None:
    settings = {"share.acknowledgement.mode": "explicit", "max.poll.records": 200, "log_level": 3}
    consumer: Any = ShareConsumer({"bootstrap.servers": addresses, "group.id": "g", **settings})
    consumer.subscribe(["jobs"])
    began = time.monotonic()
    while True:
        with suppress(KafkaException):
            # The client may have sent its fetch during an earlier poll that had no records.
            if not (records := [it for it in consumer.poll(0.5) if not it.error()]):
                continue
            say("took", began, [int(it.value()) for it in records])
            began, done = time.monotonic(), []
            for record in records:
                has_failed = fails(int(record.value()), record.delivery_count())
                consumer.acknowledge(
                    record, AcknowledgeType.RELEASE if has_failed else AcknowledgeType.ACCEPT
                )
                done += [] if has_failed else [record]
            say("accepting", began, [int(it.value()) for it in done])
            stored = {it.partition for it, error in consumer.commit_sync(30.0).items() if not error}
            jobs = [int(it.value()) for it in done if it.partition() in stored]
            say("accepted", time.monotonic(), jobs)


def work_over_http(addresses: str) -> None:
    def post(action: str, **body: object) -> Any:
        address, data = random.choice(addresses.split(",")), json.dumps(body).encode()
        return json.loads(send(address, "POST", f"/v1/groups/g/{action}", data).body)

    while True:
        began = time.monotonic()
        try:
            records = post("take", log="jobs", max=200, wait_ms=500).get("records", [])
            jobs = {it["receipt"]: int(it["value"]) for it in records}
            say("took", began, list(jobs.values()))
            failed = [it["receipt"] for it in records if fails(int(it["value"]), it["attempt"])]
            done = [receipt for receipt in jobs if receipt not in failed]
            say("accepting", began, [jobs[it] for it in done])
            response = post("accept", receipts=done)
            if "acknowledged" in response:
                lost = set(response.get("failed", []))
                say("accepted", time.monotonic(), [jobs[it] for it in done if it not in lost])
            post("release", receipts=failed)
        except (OSError, HTTPException):
            time.sleep(0.02)


if __name__ == "__main__":
    {"kafka": work_over_kafka, "http": work_over_http}[sys.argv[1]](sys.argv[2])
