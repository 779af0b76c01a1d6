"""Runs scenarios of minutes or an hour, with real processes."""

from scenario.runner import main

from . import first_commands, restarts, steady, upgrade

SCENARIOS = {
    "all-features": steady.all_features_work_together,
    "steady-hour": steady.resources_stay_flat,
    "first-commands": first_commands.each_succeeds,
    "paused-node": first_commands.a_command_outlasts_a_pause,
    "actor-restarts": restarts.each_kind_heals,
    "upgrade": upgrade.nothing_is_lost,
}
TIMEOUTS_S = {"steady-hour": 4_200, "first-commands": 7_200, "actor-restarts": 3_600}

if __name__ == "__main__":
    main("long_runs", __doc__, SCENARIOS, TIMEOUTS_S)
