"""Announces an agent's restart for needrestart's hook (`files/needrestart-agent.sh`), and withdraws the announcement.

It does not take the installer's lock, because needrestart also runs when the installer installs a package.
"""

from __future__ import annotations

import sys
from typing import Final

from steersman_installer import agent, services, units
from steersman_installer.host import Host, InstallError, Layout, prepare_environment

# needrestart has just restarted this host's member, which may be the only one. The agent keeps running meanwhile.
ANNOUNCE_TIMEOUT_S: Final = 60.0
READY_TIMEOUT_S: Final = 90.0  # apt waits meanwhile; an announcement that is not withdrawn expires by itself


def run(host: Host, action: str) -> None:
    """Make the announcement, or withdraw it once the node is Ready. Raises InstallError."""
    flags = units.installed_flags(host.layout, units.AGENT)
    if flags is None or agent.identity(host) is None:
        raise InstallError("this host has no agent that has joined a cluster")
    name = flags.get("--name")
    if action == "make":
        host.layout.run.mkdir(parents=True, exist_ok=True, mode=0o700)
        services.wait(lambda: agent.try_to_announce_restart(host, name), ANNOUNCE_TIMEOUT_S)
    else:
        services.wait(lambda: agent.readiness_problem(host, flags), READY_TIMEOUT_S, unit=units.AGENT)
        agent.withdraw_announcement(host, name)


def main() -> None:
    prepare_environment()
    try:
        host = Host(units.installed_layout(Layout()), timeout_s=ANNOUNCE_TIMEOUT_S)
        run(host, sys.argv[1])
    except InstallError as error:
        sys.exit(str(error))
    for warning in host.warnings:
        print(f"warning: {warning}", file=sys.stderr)


if __name__ == "__main__":
    main()
