"""Which ports are in use, and by which program."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

from steersman_common.checks.findings import Finding, error, ok, skipped, warning
from steersman_node.checks import processes
from steersman_node.checks.system import read_text
from steersman_node.host.listeners import WAITING, Listener, parse
from steersman_node.settings.listening import KUBELET_FLAG

CHECK: Final = "ports"


class Port(NamedTuple):
    """A port that a server of Steersman listens on."""

    address: str
    number: int
    flag: str  # the flag that sets this port


def read(ports: Collection[int], *, owners: bool = True, network_of: int | str = "self") -> list[Listener]:
    """The sockets that listen on these ports, in the network namespace of the process `network_of`.

    With `owners`, also find each socket's process. That scans all processes.
    """
    listeners = [
        listener
        for protocol in WAITING
        for table in (protocol, f"{protocol}6")
        for listener in parse(protocol, read_text(f"/proc/{network_of}/net/{table}"))
        if listener.port in ports
    ]
    if listeners and owners:
        for process in processes.directories():
            files = set(processes.open_files(process))
            for index, listener in enumerate(listeners):
                if f"socket:[{listener.inode}]" in files and not listener.pid:
                    listeners[index] = listener._replace(
                        pid=int(process.name), program=read_text(process / "comm").strip()
                    )
    return listeners


def holder(listeners: Sequence[Listener], port: Port) -> Listener | None:
    """The socket that occupies a TCP port."""
    occupying = (
        listener
        for listener in listeners
        if (listener.protocol, listener.port) == ("tcp", port.number) and listener.covers(port.address)
    )
    return next(occupying, None)


def describe(listener: Listener) -> str:
    return f"{listener.program} (pid {listener.pid})" if listener.pid else "another program"


def judge(listeners: Sequence[Listener], ports: Sequence[Port], server: str, pid: int) -> list[Finding]:
    """Check that no other program uses a server's ports. `pid` is 0 if the server is not running."""
    findings = []
    for port in ports:
        listener = holder(listeners, port)
        if listener is None or (pid and listener.pid == pid):
            continue
        if pid and not listener.pid:
            return [skipped(CHECK, f"root is required to check whether {server} is listening on its ports")]
        message = f"{server} needs TCP port {port.number}, which {describe(listener)} is using"
        fix = (
            f"stop that program (`sudo ss -ltnp sport = :{port.number}` shows it), or give {server} another {port.flag}"
        )
        # Pods can run without the kubelet API.
        findings.append((warning if port.flag == KUBELET_FLAG else error)(CHECK, message, fix))
    return findings or [ok(CHECK, f"no other program uses {', '.join(str(port.number) for port in ports)}")]
