#!/bin/sh
# Written by Steersman's installer. needrestart runs this in place of `systemctl restart`.
# It announces the restart, so that the node keeps its pods even if the agent starts slowly.
# shellcheck disable=SC2154  # the installer fills in the Python
announcement() {
    $python -I -m steersman_installer.announcement "$$1"
}

# An update may have removed the release's Python.
if ! announcement make 2>/dev/null; then
    echo "The restart of steersman-node could not be announced: if it takes over 15 s, the node's pods are evicted." >&2
    exec systemctl restart steersman-node.service
fi
systemctl restart steersman-node.service || exit
announcement withdraw
