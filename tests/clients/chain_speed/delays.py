"""Three copies with slow syncs, and with a delay between the nodes."""

from scenario.cluster import three_pyramids
from scenario.node import Node

from .delaying_proxy import DelayingProxy
from .run import BATCHES, SINGLE, Run, temporary_log


def slow_syncs(run: Run) -> None:
    def prepare(pyramid: Node) -> None:
        pyramid.variables = run.preloading("slow_sync")

    with (
        three_pyramids(run.binary, run.folder, prepare) as pyramids,
        temporary_log(pyramids[0].kafka, 1) as single,
        temporary_log(pyramids[0].kafka, 3) as copied,
    ):
        for _ in run.rounds:
            one, three = (
                run.note(
                    f"{name}: p50 in ms", run.bench("produce", log, SINGLE)["latency_ms"]["p50"]
                )
                for name, log in [("one copy", single), ("three copies", copied)]
            )
            assert one >= 2, "the syncs are not slowed"
            run.note("three copies ÷ one", three / one)


def slow_links(run: Run) -> None:
    """The links pass the proxy with and without the delay, so its own cost is in both figures."""
    proxy = DelayingProxy("127.0.0.2")

    def prepare(pyramid: Node) -> None:
        proxy.forward_to(pyramid.link)
        pyramid.settings = {"advertised_host": proxy.host, "advertised_addr": pyramid.kafka}

    def rate(delay_ms: int) -> float:
        proxy.delay_s, proxy.forwarded_bytes = delay_ms / 1000, 0
        report = run.bench("produce", log, BATCHES)
        assert proxy.forwarded_bytes > 1.9 * report["bytes"], "the records bypass the proxy"
        return run.note(f"{delay_ms} ms in each direction: MB/s", report["megabytes_per_second"])

    with (
        three_pyramids(run.binary, run.folder, prepare) as pyramids,
        temporary_log(pyramids[0].kafka, 3) as log,
    ):
        for _ in run.rounds:
            run.note("with the delay ÷ without", rate(1) / rate(0))
