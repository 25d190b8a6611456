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

# Prints the path that a flag has in a unit, which has one flag per line.
path_in() {
    sed -n "s|^ *$2 \"\{0,1\}\(/[^\"]*[^\" \\\\]\).*|\1|p" "/etc/systemd/system/steersman-$1.service" 2>/dev/null
}

# Serves 0.9.0: for the check private-ports.
node_directory=$(path_in node --data-dir)
member_directory=$(path_in control --data-dir)
node_directory=${node_directory:-${member_directory%/*}/node}
pki_directory=$(path_in control --pki-dir)
fact node_directory echo "$node_directory"
fact node_file ls "$node_directory"
fact firewall_record cat "${pki_directory%/*}/firewall"
