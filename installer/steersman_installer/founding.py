"""Decides whether a member without a Raft log creates a cluster or joins one.

The member's systemd unit reads either --initial-cluster or --join from the file `first-start`. The file has
--initial-cluster only until the member is first ready, and --join from then on. The member also guards against creating
a second cluster (`steersman_control.member.record`).
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from steersman_common import strictpath
from steersman_control.member.joining import has_log
from steersman_installer import hostfacts, units
from steersman_installer.host import Host


def is_allowed(host: Host) -> bool:
    """Whether this host has never been a member of a cluster, and has not begun to join one."""
    return not hostfacts.was_member(host.layout.etc, host.layout.data)


def is_under_way(host: Host) -> bool:
    """Whether this host has begun to create a cluster and has not finished."""
    return bool(hostfacts.initial_cluster(host.layout.etc))


def begin(host: Host, initial_cluster: str) -> None:
    _write(host, hostfacts.FOUNDING_COMMENT, f"--initial-cluster={initial_cluster}")


def join_through(host: Host, servers: Sequence[str]) -> None:
    """Make a member without a Raft log join through these servers. With an external etcd, the list may be empty."""
    _write(host, "# Used only while the member has no Raft log.", f"--join={','.join(servers)}" if servers else "")


def join_servers(host: Host) -> list[str]:
    path = host.layout.first_start
    match = re.search(r"--join[= ](\S+)", path.read_text()) if strictpath.exists(path) else None
    return match[1].split(",") if match else []


def _write(host: Host, comment: str, flag: str) -> None:
    host.directory(host.layout.etc)
    is_waiting = flag.startswith("--join") and not has_log(host.layout.member_data)
    text = f"{comment}\n{units.FIRST_START_VARIABLE}={flag}\n"
    host.write(host.layout.first_start, text, restart=[units.MEMBER] if is_waiting else [])
