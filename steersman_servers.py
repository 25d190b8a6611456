"""Start what runs a cluster, wherever Steersman is installed.

`control`, `node`, `net`, `lab`, `installer` and `monitoring` are plain packages, and names that others have, too: `control` is a
well-known one on PyPI. So an installed Steersman keeps them away from everybody's `import`, in a folder of its own;
this file is beside them, there as in a checkout. It is imported by our own processes alone, and puts that folder in
front of their path:

- `steer-control`, `steer-node` and the commands that the lab adds to `steer` begin here (entry points in pyproject.toml);
- what these start as processes of their own, they start by `command`.

An environment variable would do it, too, but would be handed on to all that runs on a host.
"""

from __future__ import annotations

import sys
from pathlib import Path
from pkgutil import resolve_name
from typing import Any, Final

HOME: Final = Path(__file__).resolve().parent  # of the packages, and of `examples`

ENTRIES: Final = {
    "steer_control": "control.main:main",
    "steer_node": "node.main:main",
    "steer_standby": "node.runtime.stdio.standby:main",
    "replay": "control.simulation.replay:main",
    "simulation": "control.simulation.process:main",
    "embedded_simulation": "control.simulation.embedded:EmbeddedSimulation",
    "backup_job": "steersman_cli.backup.scheduled:main",
    "steer_dns": "net.dns.process:main",
    "steer_envoy": "node.envoy.sandbox:main",
    "lab": "lab.commands:lab",
    "doctor": "lab.doctor",
    "drill": "lab.commands.drill:drill",
    "ingress_differences": "control.ingress.differences",
    "lab_balancer": "lab.balancer:main",
    "lab_gateway": "lab.prometheus_gateway:main",
    "monitoring_command": "monitoring.commands:monitoring",
    "lab_services": "lab.services:main",
    "lab_uplink": "lab.uplink.daemon:main",
    "init_cluster": "installer.commands.cluster:init",
    "join_cluster": "installer.commands.cluster:join",
    "upgrade_cluster": "installer.commands.cluster:upgrade",
    "uninstall_cluster": "installer.commands.cluster:uninstall",
    "restore_cluster": "installer.commands.recovery:restore",
    "recover_cluster": "installer.commands.recovery:recover",
    "installer_step": "installer.steps:main",
    "pack_release": "installer.packing:main",
    "create_cluster": "lab.commands.clusters:create",
    "list_clusters": "lab.commands.clusters:list_clusters",
    "describe_cluster": "lab.commands.clusters:describe",
    "resize_cluster": "lab.commands.clusters:resize",
    "stop_cluster": "lab.commands.clusters:stop",
    "start_cluster": "lab.commands.clusters:start",
    "delete_cluster": "lab.commands.clusters:delete",
}

if sys.path[0] != str(HOME):
    sys.path.insert(0, str(HOME))


def __getattr__(name: str) -> Any:  # so that only what is asked for is imported
    if name not in ENTRIES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return resolve_name(ENTRIES[name])


def command(program: str, *arguments: str) -> list[str]:
    """The command line that runs a program of ENTRIES, with - for _, by the same Python."""
    return [sys.executable, str(HOME / Path(__file__).name), program, *arguments]


if __name__ == "__main__":
    del sys.argv[0]
    __getattr__(sys.argv[0].replace("-", "_"))()
