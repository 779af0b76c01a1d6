"""Runs scenarios of minutes or an hour, with real processes."""

from scenario.runner import main

from . import first_commands, steady

SCENARIOS = {
    "all-features": steady.all_features_work_together,
    "steady-hour": steady.resources_stay_flat,
    "first-commands": first_commands.each_succeeds,
}
TIMEOUTS_S = {"steady-hour": 4_200, "first-commands": 7_200}

if __name__ == "__main__":
    main("long_runs", __doc__, SCENARIOS, TIMEOUTS_S)
