"""The areas of the product: which tests each one has, and how much time they may take."""

from dataclasses import dataclass

# These packages have tests of all areas. The first module in the name of a test chooses its area.
SHARED_PACKAGES = ["pyralog", "pyralog-tests", "pyralog-simulator", "pyralog-simulated"]


@dataclass(frozen=True)
class Area:
    """`budgets_s` are the processor seconds for tiers 1 and 2. Each tier has 1,080 in all."""

    crates: str
    modules: str
    budgets_s: tuple[int, int]


AREAS = {
    "storage": Area(
        "model env log meta checkpoints index disk datadir inspect",
        "kill power power_cuts durability disk_full disks log_start log_names stored_bytes "
        "created_again resource_use workload flights logs get data_files damaged_partition inspect "
        "scrub verify verify_keys simulations keys",
        (100, 80),
    ),
    "cluster": Area(
        "ouroboros planner cluster partition shen pyramids scheduler",
        "administration any_node containers copies copy_faults elastic failover full_copies growth "
        "hand_over identity racks replica_changes replicas restarts three_pyramids "
        "unclean_recovery operations kubernetes long_runs world",
        (150, 40),
    ),
    "obelisk": Area(
        "counter directory consensus pharaoh obelisk",
        "allocation arena lanes network obelisks obelisk_outage obelisk_power_cuts tiers "
        "coordination",
        (50, 10),
    ),
    "kafka": Area(
        "kafka groups tools wire",
        "clients consumer_protocol expectations kafka_clients transactions groups exactly_once "
        "offsets",
        (130, 220),
    ),
    "queues": Area("shares", "queues", (50, 30)),
    "schemas": Area("schemas registry", "schemas", (45, 50)),
    "mirror": Area("mirror", "mirroring", (35, 30)),
    "sql": Area(
        "query columns postgres",
        "analytics postgres sql",
        (120, 220),
    ),
    "bucket": Area("tier bucket backup", "tiering", (190, 110)),
    "security": Area("access trust listener", "security secure_node secure_cluster", (50, 80)),
    "programs": Area(
        "batuta programs durable messaging outbound behaviour examples",
        "programs bank batuta runaways supervision",
        (110, 50),
    ),
    "console": Area("http api", "console http", (20, 80)),
    # This area also has the commands, and each test that no other area names.
    "manual": Area("client text", "manual examples docs demo dev house", (30, 80)),
}


def area_of(package: str, test: str) -> str:
    module = test.removeprefix("scenarios::").partition("::")[0]
    for name, area in AREAS.items():
        if package in SHARED_PACKAGES and module in area.modules.split():
            return name
        if package.removeprefix("pyralog-") in area.crates.split():
            return name
    return "manual"


def filterset_of(name: str) -> str:
    """The tests of an area, for nextest."""
    area = AREAS[name]
    shared = " | ".join(f"package(={package})" for package in SHARED_PACKAGES)
    parts = [f"package(=pyralog-{crate})" for crate in area.crates.split()]
    parts.append(f"({shared}) & test(/^(scenarios::)?({'|'.join(area.modules.split())})::/)")
    return " | ".join(parts)
