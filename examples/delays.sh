#!/usr/bin/env bash
# The delays at New York's airports, from a program that runs in the node while the flights of
# January arrive.
#
# Needs a node (`pyralog dev`), and `pyralog` on the PATH or in $PYRALOG. It makes the log
# `departures` and the program `delays`.
set -euo pipefail

export PYRALOG_SERVER="${PYRALOG_SERVER:-http://127.0.0.1:8080}"
here="$(dirname "$0")"
pyralog="${PYRALOG:-pyralog}"

"$pyralog" log create departures --partitions 3 --schema "@$here/data/flights.sql"
"$pyralog" batuta deploy "$here/batuta/live-delays.ba" --name delays
"$pyralog" produce departures --csv "$here/data/flights-2013-01.csv.zst" --key origin --null NA --quiet

behind() {
    "$pyralog" sql -o csv "
        SELECT (SELECT count(*) FROM departures) - sum(coalesce(next_offset, 0))
        FROM sys.triggers WHERE program = 'delays'" | tail -n 1
}
until [ "$(behind)" = 0 ]; do
    "$pyralog" actors call delays/board '"delays"'
    sleep 0.5
done

echo "The board, when the trigger has seen all flights:"
"$pyralog" actors call delays/board '"delays"'

echo "The same in SQL, with a function of the program:"
"$pyralog" sql "
    SELECT origin, count(dep_delay) AS flights, round(avg(dep_delay)) AS minutes,
           round(delays.hours(max(dep_delay)), 1) AS worst_in_hours
    FROM departures GROUP BY origin ORDER BY origin"
