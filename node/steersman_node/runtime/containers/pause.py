"""The pause process, which holds the PID namespace of a pod with shareProcessNamespace.

A PID namespace ends with its first process, so that process only waits and reaps orphans. It is Debian's static
`catatonit`, in an otherwise empty file system. It runs as an ordinary container that is visible only to the runtime. It
starts with the first container that needs it, and is removed with the sandbox.
"""

from __future__ import annotations

import shutil
from pathlib import Path

from steersman_node.runtime.interface import (
    CREATE_CONTAINER_ERROR,
    ContainerKey,
    ContainerSpec,
    Image,
    Resources,
    RuntimeFailure,
    Sandbox,
    Security,
)

NAME = "POD"  # the pause container's name in Kubernetes' metrics; it is not a valid name for a pod's container
PROGRAM = "catatonit"
USER = 65535  # the user and group ID of Kubernetes' pause container


def spec(key: ContainerKey, sandbox: Sandbox, directory: Path) -> ContainerSpec:
    """Return the pause container's spec. `directory` becomes its root file system.

    Raises:
        RuntimeFailure: CreateContainerError: its program is not installed.
    """
    return ContainerSpec(
        key=key,
        image=Image(name=PROGRAM, id="", digest="", size_bytes=0),
        sandbox=sandbox,
        hostname="",
        log_path="",
        argv=("/pause", "-P"),
        rootfs=str(_root(directory)),
        resources=Resources(oom_score_adj=-998),
        security=Security(
            user=str(USER),
            group=str(USER),
            allow_privilege_escalation=False,
            read_only_root=True,
            capabilities=frozenset(),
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
