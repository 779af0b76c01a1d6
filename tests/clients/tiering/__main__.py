"""Runs scenarios of backups and tiered storage with real processes.

    PYTHONPATH=tests/clients python -m tiering BINARY [SCENARIO …]

A name can be a pattern, such as 'store-*'. Long scenarios run if they are named, or with
PYRALOG_FULL=1. Needs network namespaces and the tools that `.ci/run` installs.
"""

from scenario.runner import Suite

from .scenarios import LONG, SCENARIOS

if __name__ == "__main__":
    Suite("tiering", __doc__, SCENARIOS, LONG).main()
