"""The steps that install a release on bare hosts, upgrade it to this checkout under load, and roll it back.

A step fails if a request fails, a write is lost or a container restarts.
"""

from __future__ import annotations

import difflib
import json
import multiprocessing
import os
import re
import shlex
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from functools import cached_property
from pathlib import Path

from steersman import Client
from steersman.document import Document
from steersman.version import VERSION
from steersman_common.cluster.versions import PREVIOUS_RELEASE
from steersman_installer.system import NEEDRESTART_HOOK
from steersman_installer.upgradecheck.report import STARTED
from steersman_lab.balancer import enter_network
from steersman_lab.topology import Host
from tests.provisioning.plays import PLAY_S, RELEASE, ROOT, Site
from tests.provisioning.upgrades.archives import ARCHIVE, released
from tests.provisioning.upgrades.load import Applications
from tests.provisioning.upgrades.project import Project

STEER = ROOT / ".venv/bin/steer"
SWITCH = "steersman.io/mountable-secrets"  # Serves 0.9.0: the check `defaults` refuses a cluster in which this is off
CONFIGURATION = """
GLOBIGNORE='/etc/needrestart/*/*'  # this file stays, because it also protects an older release's pods
tail -n +1 /etc/systemd/system/steersman-{control,node}.service /etc/{*,*/*}/*steersman.{conf,network}"""
PRINTED_COMMAND = re.compile(r"steer [^`\n]*")
DROP_INS = "/run/systemd/system/steersman-node.service.d"
SLOW_START = rf"mkdir -p {DROP_INS} && printf '[Service]\nExecStartPre=sleep 20\n' >{DROP_INS}/slow.conf"
RUNNING_VERSIONS = """
for pid in $(systemctl show -P MainPID steersman-control steersman-node); do
  [ $pid = 0 ] || head -n 1 "$(grep -om 1 '/opt/steersman/releases/[^/]*' /proc/$pid/maps)/VERSION"
done
"""


class Trial:
    """A cluster whose first host is a member and a node. `installer` is "steer" or "ansible"."""

    def __init__(self, site: Site, installer: str, version: str = PREVIOUS_RELEASE) -> None:
        self.site = site
        self.installer = installer
        self.version = version
        self.checkout = released(version)
        self.archive = self.checkout / ARCHIVE
        self.previous = released(PREVIOUS_RELEASE)  # built now, because the hosts' network has no package index
        self.previous_steer = self.previous / ".venv/bin/steer"
        self.first = site.topology.controls[0]
        self.hosts = (*site.topology.controls, *site.topology.workers)
        self.nodes = (self.first, *site.topology.workers)
        self.ssh = shlex.join([*site.lab.ssh(self.first, "")[:-2], "root@{address}"])
        groups = site.inventory["all"]["children"]
        groups["nodes"]["hosts"] |= groups.pop("monitoring")["hosts"]

    def run(self, *steps: Callable[[], None]) -> None:
        """Run each step in a process of its own, so that all of gRPC's threads are in the hosts' network."""
        for step in steps:
            print(f"{time.strftime('%X')} {step.__name__}: {step.__doc__}", flush=True)
            process = multiprocessing.get_context("spawn").Process(target=self._in_network, args=[step])
            process.start()
            try:
                process.join()
            finally:
                process.kill()
            assert process.exitcode == 0, f"the step {step.__name__} failed: see its output"

    def _in_network(self, step: Callable[[], None]) -> None:
        enter_network(self.site.topology.switch)
        os.environ.update(no_grpc_proxy="0.0.0.0/0", no_proxy="*")
        step()

    def install(self) -> None:
        """Install the released version."""
        site = self.site
        if self.installer == "steer":
            self._init_and_join()
        else:
            site.must_play(str(self.checkout / "ansible/site.yml"), steersman_release=str(self.archive))
        (site.home / "configuration.json").write_text(json.dumps(self._configuration()))
        self.expect_upgraded()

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

    def set_switch(self, *, on: bool) -> None:
        self._as_owner(f"steer annotate namespace kube-system --overwrite {SWITCH}={json.dumps(on)}")

    def fill(self) -> None:
        """Start the applications."""
        self._applications.create()
        if self.version == PREVIOUS_RELEASE:
            self._project.create(self.previous_steer)

    def remount(self) -> None:
        """Replace the Compose project's pod."""
        self._project.replace_pod()

    def bridge(self) -> None:
        """Upgrade to the previous release, with its own playbook."""
        playbook = self.previous / "ansible/upgrade.yml"
        with self._applications.undisturbed(cancels_calls=True):
            self.site.must_play(str(playbook), steersman_release=str(self.previous / ARCHIVE))
        self.expect_upgraded(*self.hosts, to=PREVIOUS_RELEASE)

    def refuse(self) -> None:
        """A new or rolled-back cluster passes the checks. With a switch that is off, both installers refuse it."""
        assert self._errors() == []
        self.set_switch(on=False)
        done = self.try_upgrade(str(RELEASE))
        assert (done.returncode, "--ignore-check=defaults" in done.stderr) == (1, True), done.stdout + done.stderr
        if self.installer == "ansible":
            for playbook in ("upgrade.yml", "site.yml"):
                played = self.site.play(playbook)
                assert (played.code, "-e ignore_checks=defaults" in played.one_line) == (2, True), played.output[-6000:]
        self.expect_upgraded()

    def correct(self) -> None:
        """The commands that the checks print work as printed on the previous release, and correct every error."""
        with self._undisturbed():
            errors = self._errors()
            assert "defaults" in [error["check"] for error in errors]
            for error in errors:
                for line in error["objects"]:
                    print(f"    {error['check']}: {line}", flush=True)
                    self._as_owner(PRINTED_COMMAND.findall(line)[0])
            assert self._errors() == []

    def mix(self) -> None:
        """Upgrade one host, which cannot be a node, despite the check's error. It then runs under an old leader."""
        with self._undisturbed():
            node = self.nodes[-1]
            refusal = self.site.on(node, f"! {self._unpack(RELEASE, 'new', node)} cluster upgrade 2>&1")
            assert "upgrade the control hosts first" in refusal, refusal
            upgrade = f"{self._unpack(RELEASE, 'new', self.first)} cluster upgrade"
            refusal = self.site.on(self.first, f"! {upgrade} 2>&1")
            assert "--ignore-check=defaults" in refusal, refusal
            self.expect_upgraded()
            self.site.on(self.first, f"{upgrade} --ignore-check=defaults")
            self._elect(self.hosts[1])
        self.expect_upgraded(self.first)
        settings = self._applications.client.get("namespaces", "kube-system")["metadata"]["annotations"]
        assert settings[SWITCH] == "true", "the old hosts behave differently from the new one"

    def lead(self) -> None:
        """Old members and an old agent run under a new leader."""
        with self._undisturbed():
            self._elect(self.first)

    def upgrade(self) -> None:
        """Upgrade the remaining hosts, and let needrestart restart a slow agent."""
        self.site.on(self.nodes[-1], SLOW_START)
        with self._undisturbed():
            if self.installer == "ansible":
                self.site.must_play("upgrade.yml")
            else:
                self.must_upgrade(str(RELEASE))
            self.restart_like_needrestart()
        self.site.on(self.nodes[-1], f"rm {DROP_INS}/slow.conf")
        self.expect_upgraded(*self.hosts)

    def upgrade_with_previous_steer(self) -> None:
        """The previous release's steer upgrades the hosts, each of which hands over to the archive's."""
        with self._undisturbed():
            self.must_upgrade(str(RELEASE), steer=self.previous_steer)
        self.expect_upgraded(*self.hosts)

    def restart_like_needrestart(self) -> None:
        """The hook must announce the agent's restart, and withdraw the announcement."""
        assert self.site.on(self.nodes[-1], f"/etc/{NEEDRESTART_HOOK} 2>&1") == ""
        assert "agent-restarted-at" not in self.site.steer("get", "nodes", "-ojson")

    def rollback(self) -> None:
        """Change a flag, and roll all hosts back to their earlier release, flags and files."""
        with self._undisturbed():
            self.site.on(self.first, "steer cluster init --node-flag=--pod-max-pids=5000")
            if self.installer == "ansible":
                self.site.must_play("upgrade.yml", steersman_release=str(self.archive))
            else:
                self.must_upgrade("--rollback")
        self.expect_upgraded()
        settings = self._applications.client.get("namespaces", "kube-system")["metadata"]["annotations"]
        assert not settings.get(STARTED, "").startswith(f"{VERSION} "), "the checks would not stop the next upgrade"
        before, after = json.loads((self.site.home / "configuration.json").read_text()), self._configuration()
        if self.installer == "ansible":  # which applies the inventory, and restores no files
            assert "--pod-max-pids" not in "".join(after)
        else:
            assert after == before, "\n".join(difflib.unified_diff(before, after))

    def replace(self) -> None:
        """Delete and replace the pods, which the oldest release has started."""
        self._applications.replace_pods()

    @cached_property
    def _applications(self) -> Applications:
        return Applications(self.site, Client.connect(path=self.site.secrets / "config.yaml"), self.nodes)

    @cached_property
    def _project(self) -> Project:
        return Project(self.site, self._applications.client, self.nodes)

    @contextmanager
    def _undisturbed(self) -> Iterator[None]:
        project = self._project.undisturbed() if self.version == PREVIOUS_RELEASE else nullcontext()
        with project, self._applications.undisturbed():
            yield

    def try_upgrade(self, *arguments: str, steer: Path = STEER) -> subprocess.CompletedProcess[str]:
        command = (str(steer), "--config", str(self.site.secrets / "config.yaml"), "cluster", "upgrade")
        return self.site.run(*command, *arguments, "--ssh", self.ssh, timeout=PLAY_S)

    def must_upgrade(self, argument: str, steer: Path = STEER) -> None:
        done = self.try_upgrade(argument, steer=steer)
        assert done.returncode == 0, done.stdout + done.stderr

    def _errors(self) -> list[Document]:
        """Run the upgrade's checks, which must be complete."""
        done = self.try_upgrade("--dry-run", "-o", "json")
        assert done.stdout, done.stderr
        report = json.loads(done.stdout)
        assert report["notChecked"] == {}
        return [finding for finding in report["findings"] if finding["status"] == "error"]

    def _as_owner(self, command: str) -> None:
        """Run a shell command with this checkout's steer, which prints the checks' commands."""
        path = f"PATH={STEER.parent}:{os.environ['PATH']}"
        done = self.site.run("env", path, f"STEERSMAN_CONFIG={self.site.secrets / 'config.yaml'}", "sh", "-ec", command)
        assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"

    def _elect(self, host: Host) -> None:
        if self._applications.client.members().leader != host.name:
            self._applications.client.transfer_leader(host.name)

    def _configuration(self) -> list[str]:
        script = f"{CONFIGURATION} || true"
        return [f"{host.name}: {line}" for host in self.hosts for line in self.site.on(host, script).splitlines()]

    def expect_upgraded(self, *upgraded: Host, to: str = VERSION) -> None:
        for host in self.hosts:
            running = set(self.site.on(host, RUNNING_VERSIONS).split())
            assert running == {to if host in upgraded else self.version}, f"{host.name} runs {running}"
