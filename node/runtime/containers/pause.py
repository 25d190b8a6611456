"""The process that keeps the PID namespace of a pod whose containers see each other's processes (shareProcessNamespace).

Such a namespace ends with its first process. So that process is not one of the pod's own, but one that only waits and
reaps orphans: Debian's `catatonit`, a static program, alone in a file system with nothing else in it. It is a container
of the runtime like any other, which only the runtime knows; it is started with the first container that needs it, and
goes with the sandbox.
"""

from __future__ import annotations

import shutil
from pathlib import Path

from node.runtime.interface import (
    CREATE_CONTAINER_ERROR,
    ContainerKey,
    ContainerSpec,
    Image,
    Resources,
    RuntimeFailure,
    Sandbox,
    Security,
)

NAME = "POD"  # of the container, as Kubernetes has it in its metrics; no container of a pod can have this name
PROGRAM = "catatonit"
USER = 65535  # as Kubernetes' pause


def spec(key: ContainerKey, sandbox: Sandbox, directory: Path) -> ContainerSpec:
    """Return the pause container's spec. `directory` becomes its root file system.

    Raises:
        RuntimeFailure: CreateContainerError: its program is not installed.
    """
    return ContainerSpec(
        key=key,
        image=Image(name=PROGRAM, id="", digest="", size_bytes=0, command=("/pause", "-P")),
        sandbox=sandbox,
        hostname="",
        log_path="",
        rootfs=str(_root(directory)),
        resources=Resources(oom_score_adj=-998),
        security=Security(
            run_as_user=USER,
            run_as_group=USER,
            allow_privilege_escalation=False,
            read_only_root=True,
            drop_capabilities=("ALL",),
        ),
    )


def _root(directory: Path) -> Path:
    program = shutil.which(PROGRAM)
    if program is None:
        raise RuntimeFailure(
            CREATE_CONTAINER_ERROR,
            f"shareProcessNamespace requires the program {PROGRAM} on this node: install the package of the same name",
        )
    target = directory / "pause"
    for mounted in ("proc", "dev", "sys"):
        (directory / mounted).mkdir(parents=True, exist_ok=True)
    if not target.exists():
        copy = directory / "pause.new"
        shutil.copyfile(program, copy)
        copy.chmod(0o755)
        copy.rename(target)
    return directory
