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

# The trigger sends its messages after its commits, so the board is a moment behind it.
flights="$("$pyralog" sql -o csv 'SELECT count(dep_delay) FROM departures' | tail -n 1)"
for _ in $(seq 600); do
    board="$("$pyralog" actors call delays/board '"delays"')"
    echo "$board"
    shown="$(awk -v RS=, -F : '$1 == "\"flights\"" { sum += $2 } END { print sum + 0 }' <<< "$board")"
    [ "$shown" -lt "$flights" ] || break
    sleep 0.5
done

echo "The same in SQL, with a function of the program:"
"$pyralog" sql "
    SELECT origin, count(dep_delay) AS flights, round(avg(dep_delay)) AS minutes,
           round(delays.hours(max(dep_delay)), 1) AS worst_in_hours
    FROM departures GROUP BY origin ORDER BY origin"
