"""Runs the web console in headless Chromium, against real nodes."""

from scenario.runner import Scenario, main

SCENARIOS = {
    "tour": Scenario(".tour.each_view_does_its_job"),
    "failover": Scenario(".failover.the_page_shows_a_failover"),
    "markup": Scenario(".markup.text_stays_text"),
    "logins": Scenario(".logins.users_see_what_they_may"),
    "access": Scenario(".access.changes_reach_the_node"),
    "mirrors": Scenario(".mirrors.the_view_shows_progress_and_errors"),
    "schemas": Scenario(".schemas.subjects_and_values_are_shown"),
    "queues": Scenario(".queues.a_worker_sees_and_retries_its_queue"),
    "backups": Scenario(".backups.the_view_shows_points_and_errors"),
}

if __name__ == "__main__":
    main("console", __doc__, SCENARIOS)
