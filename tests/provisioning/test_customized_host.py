"""Upgrades of a host that its administrator has hardened and customized."""

from __future__ import annotations

import shlex

import pytest

from tests.e2e.raised import eventually
from tests.provisioning.commands import STEER, steer
from tests.provisioning.plays import PLAY_S, ROOT, Site, another_release

pytestmark = [pytest.mark.release, pytest.mark.timeout(1800)]
HOSTS = (1, 0)
CUSTOMIZE = """
set -e
for path in /tmp /var/lib/steersman /var/lib/containerd; do mount -o remount,bind,noexec $path; done
mkdir /opt/disk /etc/systemd/system/steersman-node.service.d
ln -s /opt/disk /opt/steersman
echo FROM_FILE=1 >/etc/default/steersman-node
printf '[Service]\\nEnvironment=FROM_DROP_IN=1\\n' >/etc/systemd/system/steersman-node.service.d/own.conf
"""
AGENT = "/proc/$(systemctl show -P MainPID steersman-node)"


def test_settings_and_applications_outlive_the_release_that_started_them(site: Site) -> None:
    (host,) = site.topology.controls
    site.unpack("package")
    site.on(host, CUSTOMIZE)
    site.on(host, f"{STEER} cluster init --registry-mirror docker.io={site.lab.mirror} --node-flag=--pod-max-pids=5000")
    steer(site, "run web --image busybox --command -- sh -c 'httpd -f -h /etc; exit 1'")
    steer(site, "expose pod web --port 80")

    def publish(name: str) -> None:
        steer(site, f"create ingress {name} --rule '{name}/*=web:80'")
        fetch = f"curl -fsm5 --noproxy '*' -H 'Host: {name}' {host.address}/hosts"
        eventually(lambda: site.on(host, fetch), f"the Ingress {name} is served", every=2)

    publish("before")
    kubeconfig, archive = site.home / "kubeconfig", site.home / "release.tar.gz"
    kubeconfig.write_text(steer(site, "kubeconfig"))
    ssh = shlex.join([*site.lab.ssh(host, "")[:-2], "root@{address}"])
    upgrade = (str(ROOT / ".venv/bin/steer"), f"--kubeconfig={kubeconfig}", "cluster", "upgrade", f"--ssh={ssh}")
    site.on(host, """echo 'echo Welcome; trap "echo Goodbye" EXIT' >.bashrc""")
    for name in ("second", "third"):
        another_release(archive, name)
        done = site.run(*upgrade, str(archive), timeout=PLAY_S)
        assert done.returncode == 0, done.stderr
    assert site.on(host, "rm .bashrc") == "Welcome\nGoodbye\n"

    assert site.on(host, "ls /opt/disk/releases").split() == ["second", "third"]
    settings = set(site.on(host, f"cat {AGENT}/environ {AGENT}/cmdline").split("\0"))
    assert settings >= {"FROM_FILE=1", "FROM_DROP_IN=1", "--pod-max-pids"}
    pythons = "ps -eo args | grep -oP '^/opt/disk/releases/\\K\\w+(?=/\\S*python3 )' | sort -u"
    eventually(lambda: site.on(host, pythons) == "third\n", "the helper processes run the new release", every=2)
    assert steer(site, "get pod web -o jsonpath={..restartCount}") == "0"
    site.on(host, "kill $(pgrep -x httpd)")
    publish("after")
    assert "localhost" in steer(site, "exec web -- wget -qO- web.default/hosts")
