"""The steps of docs/operating/maintenance.md, on a host that serves requests and writes to a database.

The updates are those to Debian 13's packages.

Each step adds its numbers to build/maintenance.txt. The node has a long lease, because the CPU is emulated.
For an upgrade in one go, leave out the steps from `libc` to `systemd`.
"""

from __future__ import annotations

import json
import shlex
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from steersman_installer import packing
from tests.support.manual import runbook
from tests.vm import postgres
from tests.vm.cache import ROOT
from tests.vm.guest import USER, Guest, Machine, wait_for

MACHINE = Machine(
    "bookworm",
    packages=("catatonit", "containerd", "crun", "needrestart", "nftables", "pigz", "python3-venv", "restic"),
    files={
        "etc/needrestart/conf.d/unattended.conf": "@nrconf{qw(restart kernelhints ucodehints)} = ('a', 0, 0);\n",
        "etc/dpkg/dpkg.cfg.d/emulation": "force-unsafe-io\n"
        + "".join(f"path-exclude=/usr/share/{name}/*\n" for name in ("doc", "locale", "man")),
        "etc/initramfs-tools/update-initramfs.conf": "update_initramfs=no\n",  # a new kernel still gets one
        "etc/initramfs-tools/conf.d/emulation": "MODULES=dep\nCOMPRESSLEVEL=1\n",
    },
    script="""
apt-mark manual iproute2 procps dbus
apt-get purge --yes --autoremove apt-listchanges bash-completion bind9-host cloud-init curl man-db manpages nano \
  netplan.io pciutils polkitd reportbug screen ssh-import-id tcpdump unattended-upgrades vim vim-tiny
sed -i /efi/d /etc/fstab  # on a busy machine, Debian 12 gives up waiting for that partition
systemctl mask e2scrub_reap systemd-binfmt
apt-mark auto containerd crun nftables  # as if they had come with a Docker that was removed later
systemctl enable nftables
""",
    prepare="""
as_user python3 -m venv ../venv; as_user ../venv/bin/pip install --quiet --no-compile .
../venv/bin/python -Ic 'from steersman_installer import host, release
release.install_running(host.Host())'
""",
)
APT = "DEBIAN_FRONTEND=noninteractive apt-get --yes --no-install-recommends -o Dpkg::Options::=--force-confold"
QUICK_APT = f"NEEDRESTART_SUSPEND=1 {APT}"  # restarting the servers takes minutes
NODE_PORT = 30080
REQUEST = f"curl -fsm 120 -o /dev/null 127.0.0.1:{NODE_PORT} && echo request || echo FAILED node port $(date +%T)"
STEADY_RESULTS = 4


def install(guest: Guest) -> None:
    """`steer cluster init` installs a cluster on Debian 12."""
    guest.run("sudo /opt/steersman/releases/*/bin/steer cluster init --timeout 20m --control-flag=--node-lease=10m")
    kubeconfig = subprocess.run(guest.ssh("cat .kube/config"), capture_output=True, check=True).stdout
    (guest.directory / "kubeconfig").write_bytes(kubeconfig)


def applications(guest: Guest) -> None:
    """A web server answers, and a database stores rows."""
    guest.world.images.add("docker.io/library/postgres:latest", postgres.image())
    assert _kubectl(guest, "apply", "--validate=false", "-f", str(Path(__file__).with_suffix(".yaml")))
    _forward_port(guest)
    _settle(guest)


def libc(guest: Guest) -> None:
    """libc is updated, and needrestart restarts the servers but not the pods."""
    _offer_debian_13(guest)
    with _measured(guest, "libc"):
        output = _root(guest, f"{APT} install libc6 2>&1")
        assert all(f"{unit}.service" in output for unit in ("containerd", "steersman-control", "steersman-node"))


def runtime(guest: Guest) -> None:
    """containerd, runc and crun are updated. containerd then stays stopped for longer than a probe's period."""
    with _measured(guest, "runtime"):
        _root(guest, f"{QUICK_APT} install containerd runc crun; systemctl stop containerd")
        count = len(_results(guest))
        wait_for(lambda: len(_results(guest)) > count + 30, "the clients continue")
        _root(guest, "systemctl start containerd")


def systemd(guest: Guest) -> None:
    """systemd is updated, and applies its settings to all devices again."""
    with _measured(guest, "systemd"):
        _root(guest, f"{QUICK_APT} install systemd udev")
        _root(guest, "systemctl restart systemd-sysctl; udevadm trigger --settle --action=add --subsystem-match=net")


def nftables(guest: Guest) -> None:
    """nftables is updated, which restarts the firewall."""
    with _measured(guest, "nftables"):
        _root(guest, f"{QUICK_APT} install nftables")


def network(guest: Guest) -> None:
    """The network restarts."""
    with _measured(guest, "network"):
        _root(guest, "systemctl restart systemd-networkd systemd-resolved")


def firewall(guest: Guest) -> None:
    """The firewall and AppArmor reload their rules. With the manual's settings, no request fails."""
    with _measured(guest, "firewall with flush ruleset", may_fail=True):
        _root(guest, "systemctl reload nftables")
    guest.run(runbook("maintenance.md", "Reload the firewall").text)
    with _measured(guest, "firewall"):
        _root(guest, "systemctl reload nftables apparmor; systemctl restart nftables; nft list table inet filter")


def distribution(guest: Guest) -> None:
    """All other packages are upgraded from Debian 12 to 13, with the kernel and the boot loader."""
    _offer_debian_13(guest)
    _root(guest, "mountpoint /boot/efi || mount /dev/vda15 /boot/efi")
    with _measured(guest, "distribution"):
        upgrade = f"{APT} full-upgrade; echo $? >/run/upgraded"
        _root(guest, f"setsid --fork sh -c {shlex.quote(upgrade)} >/var/log/upgrade 2>&1")
        _read(guest, "timeout 3h sh -c 'until [ -s /run/upgraded ]; do sleep 10; done'")  # too long for `Guest.run`
        _root(guest, "tail -n 50 /var/log/upgrade; grep -x 0 /run/upgraded; grep trixie /etc/os-release")
        _root(guest, "grep ' and 0 not upgraded' /var/log/upgrade")


def cleanup(guest: Guest) -> None:
    """The old packages are removed, and `steer` works without Python 3.11."""
    with _measured(guest, "cleanup"):
        _root(guest, f"{QUICK_APT} purge --autoremove '~i~npython3.11'; test ! -e /usr/bin/python3.11")
        assert "saved copy of Python" in guest.run("sudo steer doctor --only machine", check=False)


def reboot(guest: Guest) -> None:
    """After a reboot, the cluster and the applications come back by themselves, with all rows."""
    with _measured(guest, "reboot", may_fail=True, restarts_pods=True):
        guest.reboot()
        _forward_port(guest)
    assert "deb13" in guest.run("uname -r")


def python(guest: Guest) -> None:
    """An upgrade moves the servers to Debian 13's Python."""
    archive = guest.directory / "release.tar.gz"
    packing.build(archive, packing.Platform("3.13", "x86_64"))
    guest.put(archive, f"/home/{USER}")
    with _measured(guest, "python"):
        guest.run(f"sudo steer cluster upgrade --timeout 20m {archive.name}")
        assert _agent_program(guest) == "/usr/bin/python3.13"


def rollback(guest: Guest) -> None:
    """The release from Debian 12 is still there for a rollback."""
    with _measured(guest, "rollback"):
        guest.run("sudo steer cluster upgrade --timeout 20m --rollback")
        assert _agent_program(guest).endswith("/saved-python/python3")


STEPS = (
    install,
    applications,
    network,
    firewall,
    libc,
    runtime,
    nftables,
    systemd,
    distribution,
    cleanup,
    reboot,
    python,
    rollback,
)


@contextmanager
def _measured(guest: Guest, step: str, *, may_fail: bool = False, restarts_pods: bool = False) -> Iterator[None]:
    """Count failed requests, lost rows and restarts from now until the cluster has recovered."""
    containers, earlier = _containers(guest), len(_results(guest))
    with tempfile.TemporaryFile("w+") as outside:
        command = guest.world.command(["sh", "-c", f"while sleep 3; do {REQUEST}; done"])
        with subprocess.Popen(command, stdout=outside) as client:
            try:
                yield
                _settle(guest)
            finally:
                client.kill()
        outside.seek(0)
        inside = _results(guest)
        results = inside[earlier:] + outside.read().splitlines()
    query = ("psql", "-At", "host=/tmp user=postgres", "-c", "select 'row ' || id from rows")
    stored = wait_for(lambda: _kubectl(guest, "exec", "database", "--", *query), "the rows are read").splitlines()
    lost = {line for line in inside if line.startswith("row ")} - set(stored)
    failures = [line for line in results if "FAILED" in line]
    restarted = sorted(name for name, _ in containers.items() - _containers(guest).items())
    summary = (
        f"{step}: {len(failures)} of {len(results)} requests failed, {len(lost)} rows lost, restarted: {restarted}"
    )
    with (ROOT / "build" / "maintenance.txt").open("a") as report:
        print(summary, file=report)
    print(*failures[:20], summary, sep="\n")
    assert not lost
    assert restarts_pods or not restarted
    assert may_fail or not failures
    files = ("/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/cpu.max", "/proc/1/attr/current")
    limits = wait_for(lambda: _kubectl(guest, "exec", "web", "--", "cat", *files), "the limits are read")
    assert limits.splitlines() == [str(64 << 20), "100000 100000", "steersman-default (enforce)"]


def _offer_debian_13(guest: Guest) -> None:
    guest.offer("trixie", MACHINE.packages)
    _root(guest, f"rm -r /var/lib/apt/lists; {APT} -o Acquire::Check-Date=false update")  # its clock is behind


def _settle(guest: Guest) -> None:
    """Wait until the node can start a pod, and all clients succeed."""
    manifest = ("--image=busybox", "--restart=Never", "--output=name", "--", "echo", "started")
    name = f"probe-{len(_results(guest))}"
    wait_for(lambda: _kubectl(guest, "get", "pod", name) or _kubectl(guest, "run", name, *manifest), "the API answers")
    wait_for(lambda: "started" in _kubectl(guest, "logs", name), "a new pod runs")
    _kubectl(guest, "delete", "pod", name, "--wait=false")
    wait_for(lambda: guest.world.run("sh", "-c", REQUEST).stdout == "request\n", "the node port answers")
    earlier = len(_results(guest))

    def is_steady() -> bool:
        latest = [line.split()[0] for line in _results(guest)[earlier:][-STEADY_RESULTS:]]
        return len(latest) == STEADY_RESULTS and set(latest) == {"request", "row"}

    wait_for(is_steady, "the clients succeed")


def _containers(guest: Guest) -> dict[str, str]:
    pods = wait_for(lambda: _kubectl(guest, "get", "pods", "web", "database", "clients", "-ojson"), "the pods exist")
    return {
        pod["metadata"]["name"]: pod["status"]["containerStatuses"][0]["containerID"]
        for pod in json.loads(pods)["items"]
    }


def _kubectl(guest: Guest, *arguments: str) -> str:
    """Run kubectl outside the guest, where it is fast. Return "" if it fails."""
    options = (f"--kubeconfig={guest.directory}/kubeconfig", f"--cache-dir={guest.directory}/cache")
    result = guest.world.run("timeout", "300", "kubectl", *options, *arguments, check=False)
    print(result.stderr[-300:], end="")
    return "" if result.returncode else result.stdout


def _forward_port(guest: Guest) -> None:
    guest.monitor(f"hostfwd_add tcp:127.0.0.1:{NODE_PORT}-:{NODE_PORT}")


def _agent_program(guest: Guest) -> str:
    return _root(guest, "readlink /proc/$(systemctl show --value --property MainPID steersman-node)/exe")


def _results(guest: Guest) -> list[str]:
    return _read(guest, "cat /srv/results").splitlines()


def _read(guest: Guest, command: str) -> str:
    """Return a command's output, without printing it."""
    return subprocess.run(guest.ssh(command, user="root"), capture_output=True, text=True, check=False).stdout


def _root(guest: Guest, script: str) -> str:
    return guest.run(script, user="root")
