"""leave.sh on a bare host, killed or given a failure at each program that it runs."""

from __future__ import annotations

import shlex

import pytest

from steersman_installer.host import FILES
from tests.provisioning.plays import Site

pytestmark = [pytest.mark.release, pytest.mark.timeout(3600)]
HOSTS = (1, 0)
PROGRAMS = "systemctl findmnt readlink umount ip nft find rm"
# Stands in for each of the programs, and logs its calls as "NAME NUMBER".
WRAPPER = r"""#!/bin/sh
PATH=${PATH#*:}
call="${0##*/} $(grep -c "^${0##*/} " /run/calls)"
echo "$call" >>/run/calls
[ "$FAULT" != "kill $call" ] || kill -KILL 0
[ "$FAULT" != "fail $call" ] || exit 1
exec "${0##*/}" "$@"
"""
INSTALL = r"""
set -e
cd /var/lib/steersman
mkdir -p control/raft 'node/pods/1/host path' volumes/pvc-1 outside /etc/steersman/pki /opt/steersman/releases/1
touch control/raft/log volumes/pvc-1/data outside/data /etc/steersman/{pki/ca.key,cluster,own.yaml}
touch /opt/steersman/releases/1/VERSION
mount --bind outside 'node/pods/1/host path'
ln -sf /opt/steersman/current/bin/steer /usr/local/bin/steer
id steersman || useradd --system --home-dir /var/lib/steersman steersman
for name in control node backup; do printf '[Service]\nExecStart=sleep 1d\n' >/etc/systemd/system/steersman-$name.service; done
systemctl daemon-reload
systemctl start steersman-{control,node,backup}
for link in st-br0 st-0123456789ab st-storage; do ip link show $link || ip link add $link type bridge; done
nft 'add table ip steersman; add table ip steersman-admin'
"""
REMAINS = """
find /var/lib/steersman /etc/steersman /opt/steersman /etc/systemd/system/steersman* /usr/local/bin/steer ! -type d
ls /sys/class/net | grep st-; nft list tables; getent passwd steersman; ps -o unit= -C sleep
"""
ADMINISTRATORS = {
    "/var/lib/steersman/volumes/pvc-1/data",
    "/var/lib/steersman/outside/data",
    "/etc/steersman/own.yaml",
    "/etc/systemd/system/steersman-backup.service",
    "steersman-backup.service",
    "st-storage",
    "table ip steersman-admin",
}
LEAVE = "sh /opt/leave.sh /var/lib/steersman /etc/steersman /opt/steersman keep-volumes"


def test_only_steersmans_own_things_are_removed_wherever_the_script_is_interrupted(site: Site) -> None:
    host = site.topology.controls[0]
    opt = site.topology.host_directory(host) / "opt"
    (opt / "leave.sh").write_text((FILES / "leave.sh").read_text())
    (opt / "wrappers").mkdir()
    for program in PROGRAMS.split():
        (opt / "wrappers" / program).write_text(WRAPPER)
        (opt / "wrappers" / program).chmod(0o755)
    site.on(host, "ln -s /bin/true /usr/local/sbin/losetup")  # bare hosts share this machine's loop devices

    def remains(fault: str) -> set[str]:
        interrupted = f": >/run/calls; FAULT={shlex.quote(fault)} PATH=/opt/wrappers:$PATH setsid --wait {LEAVE}"
        script = f"({INSTALL}) >&2; [ $? = 0 ] || exit; {interrupted} || {LEAVE} || exit; {REMAINS}"
        return set(site.on(host, script).splitlines())

    assert remains("") == ADMINISTRATORS
    faults = [f"{fault} {call}" for call in site.on(host, "cat /run/calls").splitlines() for fault in ("kill", "fail")]
    faults.remove("fail nft 0")  # that is how a host without nftables answers
    failures = {fault: difference for fault in faults if (difference := remains(fault) ^ ADMINISTRATORS)}
    print(f"{len(faults)} interruption points tried, {len(failures)} failed")
    assert faults
    assert failures == {}
