"""The entry points of the servers, for a checkout and for an installation.

The packages `control`, `node`, `net`, `lab`, `installer` and `monitoring` have common names. For example, `control` is
also a well-known package on PyPI. They are therefore installed in a private directory, together with this file. Only
Steersman's own processes import this module, which puts that directory at the front of `sys.path`:

- `steer-control`, `steer-node` and the plug-ins of `steer` start here (see the entry points in pyproject.toml).
- These programs start their child processes with `command`.

PYTHONPATH would also work, but every program that they start on a host would inherit it.

PYTEST_DONT_REWRITE: we ship a pytest plug-in, so pytest would warn if this is imported before it starts.
"""

from __future__ import annotations

import gc
import sys
from pathlib import Path
from pkgutil import resolve_name
from typing import Any, Final

HOME: Final = Path(__file__).resolve().parent  # contains the servers' packages and `examples`
TIME_ZONES: Final = HOME / "tzdata.zip"  # the light installation has this instead of the package tzdata

ENTRIES: Final = {
    "steer_control": "control.main:main",
    "steer_node": "node.main:main",
    "steer_standby": "node.runtime.stdio.standby:main",
    "replay": "control.simulation.replay:main",
    "simulation": "control.simulation.process:main",
    "test_cluster": "control.testcluster.process:main",
    "envtest_etcd": "control.envtest.etcd:main",
    "envtest_apiserver": "control.envtest.apiserver:main",
    "backup_job": "steersman_storage.backup.leaderjobs:main",
    "steer_dns": "net.dns.process:main",
    "steer_envoy": "node.envoy.sandbox:main",
    "lab": "lab.commands:lab",
    "doctor": "lab.doctor",
    "drill": "lab.commands.drill:drill",
    "ingress_differences": "control.ingress.differences",
    "lab_balancer": "lab.balancer:main",
    "lab_gateway": "monitoring.gateway:main",
    "monitoring_step": "monitoring.steps:main",
    "monitoring_command": "monitoring.commands:monitoring",
    "lab_services": "lab.services:main",
    "lab_uplink": "lab.uplink.daemon:main",
    "init_cluster": "installer.commands.cluster:init",
    "join_cluster": "installer.commands.cluster:join",
    "upgrade_cluster": "installer.commands.cluster:upgrade",
    "uninstall_cluster": "installer.commands.cluster:uninstall",
    "restore_cluster": "installer.commands.recovery:restore",
    "reconnect_cluster": "installer.commands.recovery:reconnect",
    "recover_cluster": "installer.commands.recovery:recover",
    "installer_step": "installer.steps:main",
    "restart_announcement": "installer.announcement:main",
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
if TIME_ZONES.exists():
    sys.path.append(str(TIME_ZONES))


def __getattr__(name: str) -> Any:  # imports each entry on first use
    if name not in ENTRIES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return resolve_name(ENTRIES[name])


def command(program: str, *arguments: str) -> list[str]:
    """Return the command line that runs a program with this Python. `program` is a key of ENTRIES, with - for _."""
    return [sys.executable, str(HOME / Path(__file__).name), program, *arguments]


if __name__ == "__main__":
    del sys.argv[0]
    gc.disable()  # imported objects live until exit, so scanning them would only cost time
    main = __getattr__(sys.argv[0].replace("-", "_"))
    gc.enable()
    main()
