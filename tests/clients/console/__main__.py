"""Runs the web console in headless Chromium, against real nodes."""

from scenario.runner import main

from . import (
    access,
    backups,
    failover,
    logins,
    markup,
    mirrors,
    queues,
    schemas,
    tour,
)

SCENARIOS = {
    "tour": tour.each_view_does_its_job,
    "failover": failover.the_page_shows_a_failover,
    "markup": markup.text_stays_text,
    "logins": logins.users_see_what_they_may,
    "access": access.changes_reach_the_node,
    "mirrors": mirrors.the_view_shows_progress_and_errors,
    "schemas": schemas.subjects_and_values_are_shown,
    "queues": queues.a_worker_sees_and_retries_its_queue,
    "backups": backups.the_view_shows_points_and_errors,
}

if __name__ == "__main__":
    main("console", __doc__, SCENARIOS)
