"""Two workers of a group transform a growing log under faults."""

from collections import Counter
from itertools import count

from scenario.checks import TIMEOUT_S, equal, eventually
from scenario.cluster import Cluster
from scenario.log import Log
from scenario.site import Site

from ..background import repeating
from ..clients import idempotent_producer, read_all
from ..faults import Faults, kill_obelisk_if_even, wait_until_none_is_open
from ..workers import Workers
from . import worker
from .worker import GROUP, INPUT, NEW_IDS, OUTPUT, PARTITIONS, SAME_ID


def each_input_has_one_output(site: Site) -> None:
    seed = site.seed
    cluster = Cluster(site, 3).start()
    Log(cluster, INPUT).create({}, partitions=PARTITIONS)
    output = Log(cluster, OUTPUT).create({}, partitions=PARTITIONS)
    producer, numbers = idempotent_producer(cluster.bootstrap()), count()

    def feed() -> None:
        for partition in range(PARTITIONS):
            producer.produce(INPUT, str(next(numbers)), partition=partition)

    workers = Workers(cluster, worker.__name__, [SAME_ID, NEW_IDS])
    faults = Faults(seed, output, workers)
    with cluster.expecting_outages(), repeating(0.1, workers.restart_ended):
        with repeating(0.05, feed):
            faults.wait_for_commits(any)
            kill_obelisk_if_even(cluster, seed)
            faults.run()
        equal(producer.flush(TIMEOUT_S), 0)
        inputs = next(numbers)
        query = f"SELECT sum(committed) FROM sys.group_offsets WHERE group_name = '{GROUP}'"
        eventually(lambda: cluster.sql(query), [str(inputs)].__eq__, f"{inputs} consumed inputs")
    workers.kill_all()
    cluster.wait_for_leaders()
    wait_until_none_is_open(cluster)
    found = Counter(-int(one.value) for one in read_all(cluster.bootstrap(), [OUTPUT], PARTITIONS))
    expected = Counter(range(inputs))
    equal({"lost": expected - found, "doubled": found - expected}, {"lost": {}, "doubled": {}})
    print(f"       pipeline-{seed}: {inputs} inputs, commits: {workers.commits()}")
