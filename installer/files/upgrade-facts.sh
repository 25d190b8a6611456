#!/bin/sh
# Prints what the upgrade checks need to know about a host, as lines of NAME=VALUE. Needs root, and changes nothing.
export PATH="$PATH:/usr/sbin:/sbin" LC_ALL=C

fact() {
    name=$1
    shift
    "$@" 2>/dev/null | awk -v name="$name" '{ print name "=" $0 }'
}

fact control_unit cat /etc/systemd/system/steersman-control.service
fact node_unit cat /etc/systemd/system/steersman-node.service
fact address sh -c "hostname -I | xargs -n 1"
