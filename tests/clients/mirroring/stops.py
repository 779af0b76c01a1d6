"""What stops a partition, and how it goes on."""

import time

from scenario.checks import equal, equal_lines
from scenario.site import Site
from tiering import kafka

from .mirror import Mirror
from .scripted_broker import (
    CONTROL,
    TRANSACTIONAL,
    Batch,
    Partition,
    ScriptedBroker,
    lines,
)


def a_source_that_lost_records_stops_its_partition(site: Site) -> None:
    marker = Batch(range(5, 6), attributes=TRANSACTIONAL | CONTROL, producer=1)
    # What follows offset 5 before and after the loss, and the cause that the mirror names.
    cases = {
        "shorter": (Batch(range(5, 8)), Batch(range(5, 6)), "truncated to offset 6"),
        "elected": (Batch(range(5, 8)), Batch(range(5, 9), epoch=1), "truncated to offset 5"),
        "other": (Batch(range(5, 8)), Batch(range(5, 9), text="w"), "another record at offset 7"),
        "filled": (marker, Batch(range(5, 9)), "a record at offset 5"),
        "healthy": (Batch(range(5, 8)), Batch(range(5, 9)), ""),
    }
    topics = {name: [Partition([Batch(range(5)), it[0]])] for name, it in cases.items()}
    new = Mirror(site, (broker := ScriptedBroker(topics)).address)
    new.mirror("create", "--groups=")
    for name, [partition] in topics.items():
        new.wait_for_end(f"{name}/0", partition.end)
    with broker.lock:
        for name, [partition] in topics.items():
            partition.batches[1], partition.epoch = cases[name][1], 1
    new.wait_for_end("healthy/0", 9)
    for name, (_, _, cause) in list(cases.items())[:-1]:
        new.wait_for_stop(f"{name}/0", "mirror-diverged", cause)
    kafka.delete_records(new, "elected", 8)
    new.restart()
    new.mirror("resume")
    new.wait_for_end("healthy/0", 9)
    new.wait_for_stop("elected/0", "mirror-diverged", "an earlier check")
    new.wait_for_stop("other/0", "mirror-diverged", "resume old --from-scratch --log other")
    equal_lines(kafka.kcat(new, "other"), lines(range(8)))
    assert "partitions have stopped" in new.run("status", exit_codes=(0, 1))
    assert "other/0 stopped [mirror-diverged]" in new.refused("status")
    assert "other/0: the two sides have different records at offset 5" in new.refused("verify")

    new.mirror("resume", "--accept-data-loss", "--log=other")
    new.wait_for_stop("other/0", "mirror-diverged", "another record")
    new.mirror("resume", "--from-scratch", "--log=other")
    new.wait_for_end("other/0", 9)
    equal_lines(kafka.kcat(new, "other"), [*lines(range(5)), *lines(range(5, 9), "w")])

    broker.cluster = "another"
    new.restart()
    assert "belongs to cluster" in new.wait_for("healthy/0", state="waiting", lag=None)["error"]


def a_bad_batch_stops_its_partition(site: Site) -> None:
    def too_large(batch: bytes) -> bytes:
        return batch[:8] + (60_000_000).to_bytes(4) + batch[12:].ljust(60_000_000)

    cases = {
        "flipped": (Batch(range(5, 8), change=lambda it: it[:-1] + b"!"), "record-corrupt"),
        "repeated": (Batch(range(5, 8), kept=[6, 6]), "record-corrupt"),
        "ancient": (
            Batch(range(5, 8), change=lambda it: it[:16] + b"\1" + it[17:]),
            "format-unsupported",
        ),
        "large": (Batch(range(5, 8), change=too_large), "record-too-large"),
    }
    topics = {name: [Partition([Batch(range(5)), it[0]])] for name, it in cases.items()}
    broker = ScriptedBroker({**topics, "whole": [Partition([Batch(range(5))])]}, has_epochs=False)
    new = Mirror(site, broker.address)
    new.mirror("create", "--groups=")
    new.wait_for_end("whole/0", 5)
    for name, (_, code) in cases.items():
        new.wait_for_stop(f"{name}/0", code, "batch at offset 5")
        new.wait_for(f"{name}/0", end_offset=5)
    with broker.lock:
        topics["ancient"][0].start = 8
    new.mirror("resume", "--accept-data-loss")
    new.wait_for_end("ancient/0", 8)
    for name in ["flipped", "repeated", "large"]:
        new.wait_for_stop(f"{name}/0", cases[name][1], "batch at offset 5")
    with broker.lock:
        for [partition] in topics.values():
            partition.batches[1] = Batch(range(5, 8))
        topics["flipped"][0].start = 8
    new.mirror("resume")
    for name in ["repeated", "large"]:
        new.wait_for_end(f"{name}/0", 8)
    new.wait_for_stop("flipped/0", "mirror-gap", "5 to 7")


def removed_records_stop_their_partition(site: Site) -> None:
    names = ["expired", "compacted", "whole", "patient", "changed"]
    topics = {name: [Partition([Batch(range(5))])] for name in names}
    broker = ScriptedBroker(topics)
    for name, kept_ms in [("compacted", 1_000), ("whole", 1_000), ("patient", 600_000)]:
        broker.settings[name] = {"cleanup.policy": "compact", "delete.retention.ms": str(kept_ms)}
    new = Mirror(site, broker.address)
    new.mirror("create", "--groups=")
    for name in names:
        new.wait_for_end(f"{name}/0", 5)
    new.mirror("pause")
    new.wait_for("expired/0", state="paused", lag=None)
    time.sleep(1)
    with broker.lock:
        topics["expired"][0].start = 9
        topics["changed"][0].batches = [Batch(range(5), kept=[0])]
        broker.settings["changed"] = broker.settings["compacted"]
        for name in names:
            topics[name][0].batches.append(Batch(range(5 if name == "whole" else 9, 12)))
    new.restart()
    new.mirror("resume")
    new.wait_for_stop("expired/0", "mirror-gap", "removed the offsets 5 to 8")
    new.wait_for_stop("compacted/0", "mirror-gap", "delete.retention.ms")
    new.wait_for_stop("changed/0", "mirror-gap", "delete.retention.ms")
    for name in ["whole", "patient"]:
        new.wait_for_end(f"{name}/0", 12)
    new.mirror("resume", "--accept-data-loss", "--log=expired")
    new.wait_for_end("expired/0", 12)
    equal_lines(kafka.kcat(new, "expired"), lines([*range(5), 9, 10, 11]))
    new.wait_for_stop("compacted/0", "mirror-gap", "--from-scratch")
    equal(new.partition_states()["compacted/0"]["end_offset"], 5)


def an_empty_partition_notices_a_gap(site: Site) -> None:
    broker = ScriptedBroker({"orders": [partition := Partition()]})
    new = Mirror(site, broker.address)
    new.mirror("create", "--groups=")
    new.wait_for_end("orders/0", 0)
    with broker.lock:
        partition.start = 50
    new.wait_for_stop("orders/0", "mirror-gap", "0 to 49")
    new.kill("pyramid-1")
    new.start("pyramid-1")
    new.wait_for_stop("orders/0", "mirror-gap", "0 to 49")
