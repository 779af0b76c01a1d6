#!/usr/bin/env bash
# Three workers share a queue of mails. Each tenth mail fails once and is sent after a backoff.
# One address never works, so its mail becomes a dead letter.
#
# Needs a node (`pyralog dev`), curl, jq, and `pyralog` on the PATH or in $PYRALOG.
set -euo pipefail

export PYRALOG_SERVER="${PYRALOG_SERVER:-http://127.0.0.1:8080}"
pyralog="${PYRALOG:-pyralog}"

"$pyralog" log create mail --partitions 1
"$pyralog" group create mailers --share --attempts 3 --backoff 100ms..1s --dead-letters mail.dead
{ seq -f 'user%g@example.com' 1 30; echo nobody; } | "$pyralog" produce mail --quiet

post() { curl -fsS "$PYRALOG_SERVER/v1/groups/mailers/$1" -d "$2"; }

# A worker ends after two seconds without a job.
worker() {
    while post take '{"log": "mail", "wait_ms": 2000}' |
        jq -r '.records[] | "\(.receipt) \(.attempt) \(.value)"' |
        { read -r receipt attempt address && send "$receipt" "$attempt" "$address"; }; do :; done
}
send() {
    case "$2 $3" in
        "1 user"*0@* | *nobody) outcome=release ;;
        *) outcome=accept ;;
    esac
    echo "$outcome $3, attempt $2"
    post "$outcome" "{\"receipts\": [\"$1\"]}" > /dev/null
}
worker & worker & worker &
wait

"$pyralog" group describe mailers
"$pyralog" consume mail.dead --until-end
