"""The manual's steps that restore a snapshot on installed members."""

from __future__ import annotations

import re
from collections.abc import Sequence

from steersman_lab.topology import Host
from tests.provisioning.administrator import Administrator
from tests.support.manual import runbook

DATA = "/var/lib/steersman/control"


def restore_snapshot(admin: Administrator, members: Sequence[Host], file: str) -> None:
    """`file` is on the first member's host."""
    for host in members:
        admin.on(host, f"sudo systemctl stop steersman-control; sudo mv {DATA}/raft $(mktemp -d)")
    cluster = ",".join(f"{host.name}={host.at(7444)}" for host in members)
    names = {"FILE": file, "a=HOST:7444,b=HOST:7444,c=HOST:7444": cluster}
    screen = admin.follow(members[0], runbook("recover-control-plane.md", "Restore a snapshot"), names)
    commands = re.findall(r"^steer-control .*", screen, re.MULTILINE)
    admin.on(members[0], f"sudo rm -rf /mnt/snapshot; sudo install -D -m 644 -t /mnt/snapshot {file}")
    for host, command in zip(members, commands, strict=True):
        admin.on(host, f"(cd /mnt/snapshot; sudo {command}); sudo chown -R steersman: {DATA}")
    for host in members:
        admin.on(host, "sudo systemctl start steersman-control")
