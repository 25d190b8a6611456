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
fact cgroup_v2 ls /sys/fs/cgroup/cgroup.controllers
fact crun command -v crun
# Only the variable's name, because a proxy's URL can contain a password.
member=$(systemctl show --property=MainPID --value steersman-control 2>/dev/null)
fact control_proxy sed -n -z 's/^\(https_proxy\)=..*/\1/Ip' "/proc/${member:-0}/environ" | tr -d '\0'
