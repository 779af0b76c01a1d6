"""Runs scenarios of minutes or an hour, with real processes."""

from scenario.runner import Scenario, main

SCENARIOS = {
    "all-features": Scenario(".steady.all_features_work_together"),
    "steady-hour": Scenario(".steady.resources_stay_flat"),
    "first-commands": Scenario(".first_commands.each_succeeds"),
}
TIMEOUTS_S = {"steady-hour": 4_200, "first-commands": 7_200}

if __name__ == "__main__":
    main("long_runs", __doc__, SCENARIOS, TIMEOUTS_S)
