"""Install each release since 0.2.0 on four bare hosts, upgrade it to this checkout under load, and roll it back.

A step fails if a request fails, a write is lost or a container restarts. Each release is built once from Git's history,
with its own scripts, in build/released. To investigate a failure, keep the hosts and repeat single steps:

    python -m tests.provisioning.upgrades --from 0.3.0 --keep
    python -m tests.provisioning.upgrades --from 0.3.0 upgrade rollback
    python -m tests.provisioning.upgrades --from 0.3.0 shell down
"""

from __future__ import annotations

import argparse
import difflib
import json
import multiprocessing
import os
import re
import shlex
import shutil
import ssl
import subprocess
import time
from functools import cached_property
from pathlib import Path

import pytest

from control.ca.files import PkiFolder
from installer.system import NEEDRESTART_HOOK
from installer.upgradecheck import downgrade
from lab.balancer import enter_network
from lab.drill.applications import pod
from lab.topology import STATE_ROOT, Host
from steersman import ApiError, Client
from steersman.version import VERSION
from steersman_common.images.reference import parse
from steersman_storage.images.cluster_registry import ClusterRegistry
from tests.provisioning.plays import PLAY_S, RELEASE, ROOT, Site, build_release
from tests.provisioning.upgrade_load import Applications
from tests.support.releases import RELEASES, releases_since

UPGRADABLE = releases_since("0.2.0")  # the upgrade checks need what this version serves
PREVIOUS = next(version for version in UPGRADABLE if version != VERSION)
ARCHIVE = RELEASE.relative_to(ROOT)
STEPS = ("install", "fill", "check", "mix", "lead", "upgrade", "rollback")
CONFIGURATION = """
GLOBIGNORE='/etc/needrestart/*/*'  # this file stays, because it also protects an older release's pods
tail -n +1 /etc/systemd/system/steersman-{control,node}.service /etc/{*,*/*}/*steersman.{conf,network}"""
HOST_FINDINGS = {"crun", "disk-reserve"}
DROP_INS = "/run/systemd/system/steersman-node.service.d"
SLOW_START = rf"mkdir -p {DROP_INS} && printf '[Service]\nExecStartPre=sleep 20\n' >{DROP_INS}/slow.conf"
RUNNING_VERSIONS = """
for pid in $(systemctl show -P MainPID steersman-control steersman-node); do
  [ $pid = 0 ] || head -n 1 "$(grep -om 1 '/opt/steersman/releases/[^/]*' /proc/$pid/maps)/VERSION"
done
"""


def released(version: str) -> Path:
    """Return a checkout of a released version, with its archive built."""
    checkout = ROOT / "build/released" / RELEASES[version]
    if not (checkout / ARCHIVE).exists():
        shutil.rmtree(checkout, ignore_errors=True)
        subprocess.run(["git", "clone", "--quiet", "--no-checkout", ROOT, checkout], check=True)
        subprocess.run(["git", "-C", checkout, "checkout", "--quiet", checkout.name], check=True)
        subprocess.run([checkout / "scripts/build-release"], check=True)
    return checkout


class Trial:
    """Three members and two nodes. The first host is both. Each public method is a step."""

    def __init__(self, version: str, *, ansible: bool) -> None:
        self.version, self.checkout = version, released(version)
        self.archive = self.checkout / ARCHIVE
        self.ansible = ansible or version == "0.2.0"  # which has no `steer cluster init`
        self.rolls_back_with_ansible = ansible
        name = f"upgrade-{version.replace('.', '')}"
        self.site = site = Site(3, 1, STATE_ROOT / name / "home", name)
        self.first, self.hosts = site.topology.controls[0], (*site.topology.controls, *site.topology.workers)
        self.nodes = (self.first, *site.topology.workers)
        self.ssh = shlex.join([*site.lab.ssh(self.first, "")[:-2], "root@{address}"])
        groups = site.inventory["all"]["children"]
        groups["nodes"]["hosts"] |= groups.pop("monitoring")["hosts"]

    def install(self) -> None:
        """Install the released version."""
        site = self.site
        self.down()
        site.lab.up()
        site.home.mkdir()
        if self.ansible:
            site.must_play(str(self.checkout / "ansible/site.yml"), steersman_release=str(self.archive))
        else:
            self._init_and_join()
        (site.home / "configuration.json").write_text(json.dumps(self._configuration()))
        self._expect_upgraded()

    def _unpack(self, archive: Path, name: str, *hosts: Host) -> str:
        """Put an installation on hosts, and return the path of its steer."""
        self.site.unpack(name, *hosts, archive=archive)
        return f"/opt/{name}/bin/steer"

    def _init_and_join(self) -> None:
        site, steer = self.site, self._unpack(self.archive, "released", *self.hosts)
        init = f"{steer} cluster init --registry-mirror registry.lab={site.lab.mirror} -o json"
        token = json.loads(site.on(self.first, init))["joinControl"]["token"]
        for host in self.hosts[1:]:
            role = "" if host in self.nodes else "--control --no-agent"
            site.on(host, f"echo {token} | {steer} cluster join {self.first.address} {role}")
        home = site.topology.host_directory(site.topology.controls[-1]) / "home"  # the last one knows all members
        site.secrets.mkdir(parents=True)
        config = (home / ".steersman/config.yaml").read_text()
        (site.secrets / "config.yaml").write_text(config.replace("/root/", f"{home}/"))

    def fill(self) -> None:
        """Start the applications."""
        self._applications.create()

    def check(self) -> None:
        """The upgrade checks are complete, and find nothing but facts about this machine."""
        report = self._upgrade("--dry-run")
        findings = set(re.findall(r"^(?:warning|error): ([\w-]+)", report, re.MULTILINE))
        assert findings <= HOST_FINDINGS, report

    def mix(self) -> None:
        """Upgrade one host, which cannot be a node. A new member and a new agent then run under an old leader."""
        with self._applications.undisturbed():
            node = self.nodes[-1]
            refusal = self.site.on(node, f"! {self._unpack(RELEASE, 'new', node)} cluster upgrade 2>&1")
            assert "upgrade the control hosts first" in refusal, refusal
            self.site.on(self.first, f"{self._unpack(RELEASE, 'new', self.first)} cluster upgrade")
            self._elect(self.hosts[1])
        self._expect_upgraded(self.first)
        if self.version == "0.2.0":
            self._expect_namespace_image_refused()

    def _expect_namespace_image_refused(self) -> None:
        """The new follower refuses it, and so does the client of an old member."""
        pki = PkiFolder(self.site.topology.host_directory(self.first) / "written/etc/steersman/pki")
        tls = ssl.create_default_context(cafile=pki.ca_certificate)
        tls.load_cert_chain(pki.certificate, pki.key)
        for host in self.site.topology.controls:
            with (
                ClusterRegistry(f"https://{host.address}:6443", tls, namespace="default") as registry,
                pytest.raises(ApiError, match="does not support the images of namespaces"),
            ):
                registry.put_manifest(parse("app:1"), "application/vnd.oci.image.manifest.v1+json", b"{}")

    def lead(self) -> None:
        """Old members and an old agent run under a new leader."""
        with self._applications.undisturbed():
            self._elect(self.first)
        if self.version == "0.2.0":
            with pytest.raises(ApiError, match="node-1 would ignore it"):
                self._applications.client.create(pod("labelled", securityContext={"seLinuxOptions": {"level": "s0"}}))

    def upgrade(self) -> None:
        """Upgrade the other hosts, adopt the defaults that allow a rollback, and let needrestart restart a slow agent."""
        self.site.on(self.nodes[-1], SLOW_START)
        with self._applications.undisturbed():
            if self.ansible:
                self.site.must_play("upgrade.yml")
            else:
                self._upgrade(str(RELEASE))
            offered = {row["name"] for row in json.loads(self.site.steer("cluster", "defaults", "-ojson"))["defaults"]}
            self.site.steer("cluster", "defaults", *(f"--adopt={name}" for name in offered - downgrade.CHECKS.keys()))
            self.site.on(self.nodes[-1], f"/etc/{NEEDRESTART_HOOK}")
        self.site.on(self.nodes[-1], f"rm {DROP_INS}/slow.conf")
        assert "agent-restarted-at" not in self.site.steer("get", "nodes", "-ojson")
        self._expect_upgraded(*self.hosts)
        assert ("source-address-check" in offered) == (self.version in ("0.2.0", "0.3.0", "0.4.0"))
        assert ("volume-trash" in offered) == (self.version in ("0.2.0", "0.3.0"))

    def rollback(self) -> None:
        """Change a flag, and roll all hosts back to their earlier release, flags and files."""
        adopts_envoy = self.version != "0.2.0"
        with self._applications.undisturbed(new_ingress=adopts_envoy):
            self.site.on(self.first, "steer cluster init --node-flag=--pod-max-pids=5000")
            if self.rolls_back_with_ansible:
                self.site.must_play("upgrade.yml", steersman_release=str(self.archive))
            else:
                self._upgrade("--rollback")
        if not adopts_envoy:  # follow the advice of the check envoy-sandbox
            for node in self.nodes:
                self.site.on(node, downgrade.STOP_ENVOY)
            self._applications.add_ingress("replaced.example")
        self._expect_upgraded()
        before, after = json.loads((self.site.home / "configuration.json").read_text()), self._configuration()
        if self.rolls_back_with_ansible:  # which applies the inventory, and restores no files
            assert "--pod-max-pids" not in "".join(after)
        else:
            assert after == before, "\n".join(difflib.unified_diff(before, after))

    def shell(self) -> None:
        """Open a shell on the first host."""
        subprocess.run(self.site.lab.ssh(self.first, "")[:-1], check=False)

    def down(self) -> None:
        """Delete the hosts."""
        self.site.lab.down()

    @cached_property
    def _applications(self) -> Applications:
        return Applications(self.site, Client.connect(path=self.site.secrets / "config.yaml"), self.nodes)

    def _upgrade(self, argument: str) -> str:
        return self.site.steer("cluster", "upgrade", argument, "--ssh", self.ssh, timeout=PLAY_S)

    def _elect(self, host: Host) -> None:
        if self._applications.client.members().leader != host.name:
            self._applications.client.transfer_leader(host.name)

    def _configuration(self) -> list[str]:
        script = f"{CONFIGURATION} || true"
        return [f"{host.name}: {line}" for host in self.hosts for line in self.site.on(host, script).splitlines()]

    def _expect_upgraded(self, *upgraded: Host) -> None:
        for host in self.hosts:
            running = set(self.site.on(host, RUNNING_VERSIONS).split())
            assert running == {VERSION if host in upgraded else self.version}, f"{host.name} runs {running}"


def run_step(trial: Trial, step: str) -> None:
    """Run a step in a process of its own, so that all of gRPC's threads are in the hosts' network."""

    def run() -> None:
        if step not in ("install", "down"):
            enter_network(trial.site.topology.switch)
            os.environ.update(no_grpc_proxy="0.0.0.0/0", no_proxy="*")
        getattr(trial, step)()

    print(f"{time.strftime('%X')} {trial.version} {step}: {getattr(trial, step).__doc__}", flush=True)
    process = multiprocessing.get_context("fork").Process(target=run, name=step)
    process.start()
    process.join()
    if process.exitcode:
        raise SystemExit(f"FAILED: the step {step}, from version {trial.version}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("steps", nargs="*", metavar="STEP", help=f"{', '.join(STEPS)}, shell or down")
    parser.add_argument("--from", dest="version", choices=UPGRADABLE, help="only this version")
    parser.add_argument(
        "--previous", dest="version", action="store_const", const=PREVIOUS, help="only the release before this version"
    )
    parser.add_argument("--ansible", action="store_true", help="install, upgrade and roll back with the playbooks")
    parser.add_argument("--keep", action="store_true", help="keep the hosts; implied by STEP")
    arguments = parser.parse_args()
    steps = arguments.steps or STEPS
    if unknown := set(steps) - {*STEPS, "shell", "down"}:
        parser.error(f"unknown step {min(unknown)}")
    versions = [arguments.version] if arguments.version else list(UPGRADABLE)
    if VERSION in versions and {"mix", "lead", "upgrade", "rollback"} & set(steps):  # these need two versions
        advice = f"this checkout still has version {VERSION}: raise VERSION in sdk/steersman/version.py"
        if arguments.version:
            parser.error(advice)
        print(f"SKIPPED from {VERSION}, because {advice}")
        versions.remove(VERSION)
    if {"mix", "upgrade"} & set(steps):
        build_release()
    for version in versions:
        trial = Trial(version, ansible=arguments.ansible)
        try:
            for step in steps:
                run_step(trial, step)
        finally:
            if not (arguments.keep or arguments.steps):
                run_step(trial, "down")
        print(f"PASSED from {version}: {', '.join(steps)}")


if __name__ == "__main__":
    main()
