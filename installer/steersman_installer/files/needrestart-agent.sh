#!/bin/sh
# Written by Steersman's installer. needrestart runs this in place of `systemctl restart`.
# It announces the restart, so that the node keeps its pods even if the agent starts slowly.
# shellcheck disable=SC2154  # the installer fills in the Python
announcement() {
    if $python -I -c 'import steersman_installer' 2>/dev/null; then
        $python -I -m steersman_installer.announcement "$$1"
    else  # Serves 0.9.0: a playbook writes this file before it switches the release, and a rollback keeps it.
        $python -I -c 'from steersman_servers import restart_announcement; restart_announcement()' "$$1"
    fi
}

# An update may have removed the release's Python.
if ! announcement make 2>/dev/null; then
    echo "The restart of steersman-node could not be announced: if it takes over 15 s, the node's pods are evicted." >&2
    exec systemctl restart steersman-node.service
fi
systemctl restart steersman-node.service || exit
announcement withdraw
