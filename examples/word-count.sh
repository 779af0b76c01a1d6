#!/usr/bin/env bash
# A trigger counts the words of a log. Each line counts exactly once, also if the node is killed.
#
# Needs a node (`pyralog dev`), and `pyralog` on the PATH or in $PYRALOG. It makes the logs
# `lines` and `counts`.
set -euo pipefail

export PYRALOG_SERVER="${PYRALOG_SERVER:-http://127.0.0.1:8080}"
here="$(dirname "$0")"
pyralog="${PYRALOG:-pyralog}"

"$pyralog" log create lines --partitions 1
"$pyralog" log create counts --set cleanup.policy=compact
"$pyralog" batuta deploy "$here/batuta/word-count.ba"

"$pyralog" produce lines --quiet << 'END'
The first pyramid was a stack of six tombs.
The second pyramid fell down, and the third was bent.
Done.
END

until "$pyralog" get counts "done" > /dev/null 2>&1; do sleep 0.1; done
"$pyralog" sql "
    SELECT text(_key) AS word, max(text(_value)::BIGINT) AS times
    FROM counts GROUP BY word ORDER BY times DESC, word LIMIT 3"
