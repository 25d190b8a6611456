"""Serves 0.9.0: the names that its installers import from a release, which gets this file as `steersman_servers`."""

import sys
from importlib import import_module

# `steer cluster upgrade` imports these in a release that has no bytecode yet, to compile the servers' libraries.
FORMER_MODULES = ("control.main", "control.member.member", "control.simulation.process", "node.main")


def steer_control() -> None:
    """For the launcher in an archive that 0.9.0 has converted."""
    import_module("steersman_control.main").main()


def steer_node() -> None:
    """For the launcher in an archive that 0.9.0 has converted."""
    import_module("steersman_node.main").main()


def restart_announcement() -> None:
    """For needrestart's hook."""
    import_module("steersman_installer.announcement").main()


def installer_step() -> None:
    """For the playbooks, which would upgrade the cluster without this version's checks."""
    sys.exit("these playbooks are older than this host's release or archive: use the playbooks of the newer version")


if sys.orig_argv[-1] == f"import steersman_servers, {', '.join(FORMER_MODULES)}":
    for name in import_module("steersman_installer.release").SERVER_MODULES:
        import_module(name)
    sys.modules.update(dict.fromkeys(("control", "node", *FORMER_MODULES), sys.modules[__name__]))
