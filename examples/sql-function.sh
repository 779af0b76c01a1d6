#!/usr/bin/env bash
# Functions that a program adds to SQL.
#
# Needs a node (`pyralog dev`), and `pyralog` on the PATH or in $PYRALOG.
set -euo pipefail

export PYRALOG_SERVER="${PYRALOG_SERVER:-http://127.0.0.1:8080}"
here="$(dirname "$0")"
pyralog="${PYRALOG:-pyralog}"

"$pyralog" batuta deploy "$here/batuta/shop.ba"
"$pyralog" sql "
    SELECT shop.initials(customer) AS customer, price, shop.net(price) AS net
    FROM (VALUES ('Ada Lovelace', 11.90), ('Grace Brewster Hopper', 59.50)) AS sales(customer, price)"
