"""Generates queries that mean the same in Pyralog and in DuckDB."""

from random import Random

from .events import CITIES

COLUMNS = ["rising", "small", "ratio", "price", "city", "paid", "due", "seen", "_key", "_offset"]
GROUPS = ["small", "city", "paid", "due", "_partition", "(detail -> 'tags' ->> 0)"]


def condition(random: Random, depth: int = 2) -> str:
    if depth and random.random() < 0.4:
        left, right = condition(random, depth - 1), condition(random, depth - 1)
        return f"({left} {random.choice(['AND', 'OR', 'AND NOT'])} {right})"
    constants = {
        "rising": random.randrange(12_000),
        "_offset": random.randrange(12_000),
        "_partition": random.randrange(3),
        "small": random.randrange(-6, 21),
        "ratio": random.randrange(-500, 500),
        "price": random.randrange(-10, 1000),
        "paid": "true",
        "city": f"'{random.choice(CITIES)}'",
        "due": f"DATE '1970-01-{random.randint(1, 20):02}'",
        "seen": f"TIMESTAMP '2024-01-0{random.randint(1, 9)} 12:00:00'",
    }
    column = random.choice(list(constants))
    if random.random() < 0.1:
        return f"({column} IS NULL)"
    return f"({column} {random.choice(['=', '<', '<=', '>', '>=', '<>'])} {constants[column]})"


def aggregates(random: Random) -> str:
    choices = [
        "count(*)",
        f"count(DISTINCT {random.choice(COLUMNS)})",
        f"min({random.choice(COLUMNS)})",
        f"max({random.choice(COLUMNS)})",
        f"sum({random.choice(COLUMNS[:4])})",
    ]
    return ", ".join(f"{one} AS a{at}" for at, one in enumerate(random.sample(choices, 2)))


def query(random: Random) -> str:
    source = f"{random.choice(['events'] * 5 + ['latest.events'])} WHERE {condition(random)}"
    group, (first, second) = random.choice(GROUPS), random.sample(COLUMNS[:-1], 2)
    order = f"{first} {random.choice(['ASC', 'DESC'])} NULLS LAST, _partition, _offset"
    totals = f"SELECT small AS other, count(*) AS n FROM {source} GROUP BY small"
    return random.choice(
        [
            f"SELECT {aggregates(random)} FROM {source}",
            f"SELECT {group} AS g, {aggregates(random)} FROM {source} GROUP BY 1",
            f"SELECT {first}, {second} FROM {source} ORDER BY {order} LIMIT 10",
            f"SELECT {first} FROM {source} ORDER BY _partition, _offset LIMIT 20 OFFSET 4090",
            f"SELECT DISTINCT {group} AS g FROM {source}",
            f"SELECT city, sum(n) AS s FROM events JOIN ({totals}) t ON small = other GROUP BY city",
        ]
    )
