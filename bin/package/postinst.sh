#!/bin/sh
# Runs after the Debian package is unpacked. It enables and restarts no service, because the nodes
# of a cluster must be restarted one after the other.
set -e

if [ "$1" = configure ]; then
    if ! getent passwd pyralog > /dev/null; then
        useradd --system --user-group --home-dir /var/lib/pyralog --shell /usr/sbin/nologin pyralog
    fi
    for folder in /var/lib/pyralog /etc/pyralog; do
        [ -d "$folder" ] || install -d -o pyralog -g pyralog -m 750 "$folder"
    done
    if [ -d /run/systemd/system ]; then
        systemctl daemon-reload
    fi
fi
