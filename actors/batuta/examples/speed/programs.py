"""The programs of this folder in Python. Prints the result and the processor time in ms of one."""

import functools
import operator
import sys
import time


def fibonacci(n):
    return n if n < 2 else fibonacci(n - 1) + fibonacci(n - 2)


def loop():
    turn = total = 0
    while turn < 50_000_000:
        total += turn
        turn += 1
    return total


def pipeline():
    tripled = map(lambda n: n * 3, range(1_000_000))
    return functools.reduce(operator.add, filter(lambda n: n % 2 == 0, tripled))


def vector():
    numbers = []
    for n in range(1_000_000):
        numbers.append(n)
    return len(numbers)


def count_slots():
    counts = {}
    for n in range(1_000_000):
        slot = n * 7919 % 1000
        counts[slot] = counts.get(slot, 0) + 1
    return len(counts)


PROGRAMS = {
    "calls": lambda: fibonacci(30),
    "loop": loop,
    "pipeline": pipeline,
    "vector": vector,
    "map": count_slots,
    "strings": lambda: len(",".join(["item" + str(n) for n in range(300_000)])),
}

start = time.process_time()
result = PROGRAMS[sys.argv[1]]()
print(result, (time.process_time() - start) * 1000)
