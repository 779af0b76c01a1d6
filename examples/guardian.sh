#!/usr/bin/env bash
# A supervisor in the node restarts a worker after its fault. The other worker keeps its state.
#
# Needs a node (`pyralog dev`), and `pyralog` on the PATH or in $PYRALOG.
set -euo pipefail

export PYRALOG_SERVER="${PYRALOG_SERVER:-http://127.0.0.1:8080}"
here="$(dirname "$0")"
pyralog="${PYRALOG:-pyralog}"

"$pyralog" batuta deploy "$here/batuta/guardian.ba"
"$pyralog" actors call guardian/left '["divide", 84, 2]'
"$pyralog" actors call guardian/right '["divide", 9, 3]'

# This call fails. The next one waits for the restart.
"$pyralog" actors call guardian/left '["divide", 1, 0]' 2>&1 || true
echo "jobs of left: $("$pyralog" actors call guardian/left '"jobs"')"
echo "jobs of right: $("$pyralog" actors call guardian/right '"jobs"')"

"$pyralog" batuta logs guardian
