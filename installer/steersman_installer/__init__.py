"""Installs members and agents on hosts with systemd, for `steer cluster init` and for the Ansible roles.

Every step compares the host with the desired state and changes only what differs, so any run can be repeated.
The systemd units are the only record of a host's configuration: later runs read the flags back from them.

    commands/     `steer cluster init`, `join`, `upgrade`, `uninstall`, `restore` and `recover --apply`
    steps.py      the same steps as JSON requests, for Ansible
    setup.py, upgrade.py, uninstall.py    the order of the steps for each command
    sshupgrade.py                         an upgrade of all hosts, from a workstation
    quorum.py, restore.py, peers.py       recovery after a lost quorum, and restore from a backup
    reconnect.py, move.py, nodes.py       a host's new address
    preflight.py, hostfacts.py            the checks before any change
    ranges.py, overlaps.py                address ranges that do not cut the host off
    system.py, firewall.py, frontends.py  packages, kernel settings, clock and ports
    member.py, agent.py, units.py         the two servers
    founding.py                           whether a member creates a cluster or joins one
    release.py, packing.py                releases on a host, and release archives
    formerlayout.py                       what the previous release's installers need in a release
    interpreter.py                        the Python of a release

PYTEST_DONT_REWRITE: we ship a pytest plug-in, so pytest would warn if this is imported before it starts.
"""
