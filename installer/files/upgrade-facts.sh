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
fact apparmor_enabled cat /sys/module/apparmor/parameters/enabled
fact apparmor_parser command -v apparmor_parser
fact apparmor_profile sed 's/ ([a-z]*)$//' /sys/kernel/security/apparmor/profiles
fact firewall ufw status
fact firewall firewall-cmd --state
fact interface ls /sys/class/net
