"""Runs the installer's commands on a directory, with models of systemd, the servers, the cluster and leave.sh.

A run takes a fraction of a second, so every step can be interrupted. `tests/provisioning` has the real programs.
The model's member has no guard against founding a cluster twice, like that of an earlier release.
"""

from __future__ import annotations

import json
import os
import pickle
import pwd
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import click
import msgspec

from steersman._mergepatch import merge_patch
from steersman.clock import SystemClock, rfc3339
from steersman.errors import ApiError, not_found, unavailable
from steersman.types import Node
from steersman.v1 import cluster_pb2 as pb
from steersman.v1 import node_pb2
from steersman_cli.framework.session import Session
from steersman_cli.machine.jointokens import JoinToken
from steersman_control.ca import files
from steersman_control.ca.certificates import ca_hash
from steersman_control.member.joining import has_log
from steersman_installer import (
    join,  # noqa: F401 - imported once, before the forks
    packing,
    setup,
    uninstall,  # noqa: F401 - imported once, before the forks
    units,
    upgrade,  # noqa: F401 - imported once, before the forks
)
from steersman_installer.commands import cluster as cli
from steersman_installer.commands import upgradecheck  # noqa: F401 - imported once, before the forks
from steersman_installer.host import Host, InstallError, Layout
from steersman_installer.settings import Settings
from steersman_installer.units import AGENT, MEMBER
from steersman_node.controlplane.credentials import Identity, IdentityFile
from tests.interruptions import Result, run
from tests.interruptions.steps import INJECTED, Injector

NAME, ADDRESS = "this", "127.0.0.11"
SECOND_ADDRESS, ISOLATED = "127.0.1.11", "127.0.2.11"  # no other host reaches the latter
OWN_ADDRESSES = (ADDRESS, SECOND_ADDRESS, ISOLATED)
OTHERS = {"second": "127.0.0.12", "third": "127.0.0.13"}
BROKEN = "broken"  # the servers of this release never become ready
SECRET = "abcdef.0123456789abcdef"


@dataclass
class FakeClient:
    """The state of the cluster, with the methods of `Client` that the installer calls."""

    addresses: dict[str, str] = field(default_factory=dict)  # of the members
    learners: set[str] = field(default_factory=set)
    objects: dict[tuple[str, str], Any] = field(default_factory=dict)
    can_drain: bool = True
    can_patch: bool = True

    def members(self) -> pb.MembersResponse:
        members = [
            pb.Member(
                name=name,
                raft_address=f"{address}:7444",
                grpc_address=f"{address}:7443",
                role=pb.Member.LEARNER if name in self.learners else pb.Member.FOLLOWER,
                reachable=True,
            )
            for name, address in self.addresses.items()
        ]
        return pb.MembersResponse(members=members, voters=len(members) - len(self.learners))

    def add_member(self, name: str, address: str) -> None:
        self.addresses[name] = address.partition(":")[0]
        self.learners.add(name)

    def promote_member(self, name: str) -> None:
        self.learners.discard(name)

    def remove_member(self, name: str) -> None:
        del self.addresses[name]

    def create_join_token(self, **_: Any) -> SimpleNamespace:
        return SimpleNamespace(token=SECRET, ca_hash=f"sha256:{'0' * 64}", expires="")

    def get(self, kind: Any, name: str, _namespace: str = "") -> Any:
        if (kind.KIND, name) not in self.objects:
            raise not_found(kind.KIND, name)
        return msgspec.convert(self.objects[kind.KIND, name], kind)

    def list(self, kind: Any) -> Sequence[Any]:
        return [self.get(kind, name) for stored_kind, name in self.objects if stored_kind == kind.KIND]

    def create(self, document: Any) -> None:
        self.objects[document["kind"], document["metadata"]["name"]] = document

    update = create

    def patch(self, kind: Any, name: str, change: Any) -> None:
        if not self.can_patch:
            raise ApiError("Timeout", "no answer")
        self.get(kind, name)
        stored = self.objects[kind.KIND, name] = merge_patch(self.objects[kind.KIND, name], change)
        if stored["metadata"].get("annotations") == {}:
            del stored["metadata"]["annotations"]

    def delete(self, kind: Any, name: str, _namespace: str = "") -> None:
        self.get(kind, name)
        del self.objects[kind.KIND, name]

    def call(self, _drain: object) -> None:
        if not self.can_drain:
            raise click.ClickException("a disruption budget prevents the eviction")

    def register_node(self, address: str) -> None:
        status = {
            "conditions": [{"type": "Ready", "status": "True"}],
            "addresses": [{"type": "InternalIP", "address": address}],
        }
        self.objects.setdefault((Node.KIND, NAME), {"metadata": {"name": NAME}})["status"] = status


@dataclass
class Model:
    cluster: FakeClient = field(default_factory=FakeClient)
    foundings: int = 0
    others_are_up: bool = True
    enabled: set[str] = field(default_factory=set)
    running: dict[str, str] = field(default_factory=dict)  # each unit's release
    firewall: set[str] = field(default_factory=set)

    def is_ready(self, unit: str) -> bool:
        return self.running.get(unit, BROKEN) != BROKEN


class Machine:
    def __init__(self, root: Path) -> None:
        self.root = root
        self.layout = Layout(*(root / name for name in ("opt", "etc", "data", "units", "run")))
        self.env = {
            "HOME": str(root),
            "STEERSMAN_CONFIG": str(root / "config.yaml"),
            "KUBECONFIG": str(root / "kubeconfig"),
            "SUDO_UID": "",
        }

    def create(self) -> None:
        """An empty host with the archives of some releases, and a token for another cluster."""
        self.layout.units.mkdir(parents=True)
        (self.root / "model").write_bytes(pickle.dumps(Model()))
        for name in ("v1", "v2", "v3", BROKEN):
            directory = self.root / "downloads" / name
            (directory / "bin").mkdir(parents=True)
            (directory / packing.VERSION_FILE).write_text(f"1.0\n{packing.Platform.native()}\n{name}\n")
            (directory / packing.COMPILED_FILE).touch()
            with tarfile.open(self.root / f"{name}.tgz", "w:gz") as archive:
                archive.add(directory, ".")
        authority = files.create_ca(self.root / "ca", SystemClock())
        (self.root / "token").write_text(str(JoinToken(ca_hash(authority.certificate_pem), SECRET)))

    @contextmanager
    def model(self) -> Iterator[Model]:
        """Read the model, and save the changes to it."""
        model = self.read()
        yield model
        if model.is_ready(MEMBER) and has_log(self.layout.member_data):
            peers = [f"{address}:7443" for name, address in model.cluster.addresses.items() if name != NAME]
            (self.layout.pki / "membership.json").write_text(json.dumps({"name": NAME, "peers": peers}))
        (self.root / "model").write_bytes(pickle.dumps(model))

    def read(self) -> Model:
        return pickle.loads((self.root / "model").read_bytes())

    def command(self, line: str, expected_error: str = "") -> partial[int]:
        """`steer cluster LINE`, for `tests.interruptions`. The expected error counts as success."""
        return partial(self._run, expected_error, *line.split())

    def steer(self, line: str, *, status: int | None = 0, interrupt: str = "") -> Result:
        result = run(self.command(line), self.env, target=interrupt)
        assert status is None or result.status == (-9 if interrupt else status), result.output
        return result

    def start(self, model: Model, unit: str) -> None:
        """What a unit does when systemd starts it."""
        layout = self.layout
        model.running[unit] = layout.current.resolve().name if unit in (MEMBER, AGENT) else ""
        if unit == MEMBER and not has_log(layout.member_data):
            if "--join=" not in layout.first_start.read_text():
                model.foundings += 1
                model.cluster = FakeClient({NAME: ADDRESS})
            elif NAME not in model.cluster.learners:
                del model.running[unit]
                return
            (layout.member_data / "raft" / "snapshot-0").mkdir(parents=True)
        if unit == MEMBER and NAME in model.cluster.addresses:
            model.cluster.addresses[NAME] = units.own_address(units.installed_flags(layout, MEMBER))
        if unit == AGENT and layout.token.exists():
            certificate = (self.root / "ca" / "ca.crt").read_bytes()
            members = tuple(units.installed_flags(layout, AGENT).values("--server"))
            IdentityFile(layout.agent_data).save(Identity(certificate, b"", certificate, members))
        if unit == AGENT and (layout.token.exists() or (Node.KIND, NAME) in model.cluster.objects):
            flags = units.installed_flags(layout, AGENT)
            model.cluster.register_node(flags.get("--address"))

    # The rest runs in the command's process.

    def install_fakes(self) -> None:
        """Replace the functions through which the installer reaches the host and the cluster. A subclass may add more."""
        for target, replacement in {
            "commands.cluster.this_host": self._host,
            "commands.cluster.os.execv": lambda _program, words: print(*words),  # this process continues in its place
            "host.subprocess": SimpleNamespace(run=self._program, DEVNULL=None),
            "release.PROGRAMS_DIRECTORY": self.root / "bin",
            "system.MODULES_FILE": self.root / "modules",
            "system.SYSCTL_FILE": self.root / "sysctls",
            "system.CHRONY_FILE": self.root / "chrony",
            "system.VAGRANT_HOME": self.root / "vagrant",
            "frontends.hostfacts.interfaces": list,
            "frontends.Firewalld._destination": lambda firewalld: f' destination address="{firewalld.address}"',
            "overlaps.read": list,
            "ranges.addresses.read": list,
            "nodes.missing": lambda *_: [],
            "nodes.unanswered": lambda source, addresses, *_: set(addresses) if source == ISOLATED else set(),
            "move.is_own_address": lambda address: address in OWN_ADDRESSES,
            "interpreter.save": lambda *_: None,
            "system._install": lambda *_: None,
            "system.packages.find": lambda _: None,
            "preflight.check_host": lambda *_: None,
            "preflight.check_member_flags": lambda _: None,
            "preflight.check_agent_flags": lambda _: None,
            "bootstrap.check_ports": lambda *_: None,
            "reachability.check_inbound": lambda *_: None,
            "reachability.check_tunnel": lambda *_: None,
            "bootstrap._ask": self._prepare_join,
            "member.USER": pwd.getpwuid(os.getuid()).pw_name,
            "member.connect": lambda _, addresses: self._client(addresses),
            "member.readiness_problem": lambda *_: "" if self.read().is_ready(MEMBER) else "the member is down",
            "agent.connect": lambda _, identity: self._client(identity.members),
            "agent.health_problem": lambda *_: "" if self.read().is_ready(AGENT) else "the agent is down",
            "services.POLL_S": 0,
            "services.SystemClock": lambda: SimpleNamespace(monotonic=iter(range(0, 10**6, 50)).__next__),
        }.items():
            patch(f"steersman_installer.{target}", replacement).start()

    def _run(self, expected_error: str, name: str, *arguments: str) -> int:
        os.chdir(self.root)
        self.install_fakes()
        sys.prefix = str(self.root / "downloads" / "v1")
        try:
            getattr(cli, name).main(arguments, standalone_mode=False, obj=Session())
        except (InstallError, ApiError, OSError, ValueError, click.ClickException) as error:
            print(error)
            return 0 if expected_error and expected_error in str(error) else 1
        return 0

    @contextmanager
    def _host(self, timeout_s: float) -> Iterator[Host]:
        host = Host(self.layout, print, timeout_s=timeout_s)
        with host.locked():
            yield host

    def _program(self, words: list[str], **_: Any) -> subprocess.CompletedProcess[str]:
        program, output = Path(words[0]).name, ""
        if program == "tar":
            return subprocess.run(words, capture_output=True, text=True, check=False)
        if program == "sh":
            self._leave(keep_volumes=words[-1] == "keep-volumes")
        elif words[1] == "--state":
            output = "running"
        elif words[1] == "--get-default-zone":
            output = "public"
        elif program in ("systemctl", "firewall-cmd", "systemd-sysctl", "sync"):
            step = f"{program} {words[1]}" if program == "systemctl" else program
            reads = words[1] in ("show", "--list-all-zones")
            with Injector.current.simulated(step, InstallError(INJECTED), reads=reads), self.model() as model:
                output = self._system_call(model, [program, *words[1:]])
        return subprocess.CompletedProcess(words, 0, output, "")

    def _system_call(self, model: Model, words: list[str]) -> str:
        match words:
            case ["systemctl", "show", _, unit]:
                active = "active" if unit in model.running else "inactive"
                enabled = "enabled" if unit in model.enabled else "disabled"
                return f"LoadState=loaded\nActiveState={active}\nUnitFileState={enabled}\nNRestarts=0"
            case ["systemctl", "enable", *_, unit]:
                model.enabled.add(unit)
            case ["systemctl", "restart", unit]:
                self.start(model, unit)
            case ["systemctl", "stop", unit]:
                model.running.pop(unit, None)
            case ["firewall-cmd", "--list-all-zones"]:
                runtime = " ".join(rule for rule in model.firewall if "--permanent" not in rule)
                return "public\n  rich rules:" + runtime.replace("--add-rich-rule=", "\n\t")
            case ["firewall-cmd", *rule] if "--remove-" in rule[-1]:
                model.firewall.discard(" ".join(rule).replace("--remove-", "--add-"))
            case ["firewall-cmd", *rule]:
                model.firewall.add(" ".join(rule))
        return ""

    def _leave(self, *, keep_volumes: bool) -> None:
        layout = self.layout
        data = (layout.member_data, layout.agent_data, *(() if keep_volumes else (layout.volumes,)))
        for directories in ((), data, (layout.pki,), (layout.units,), (layout.etc,), (layout.home, self.root / "bin")):
            with Injector.current.simulated("leave.sh", InstallError(INJECTED)), self.model() as model:
                model.running.clear()
                for directory in directories:
                    shutil.rmtree(directory, ignore_errors=True)

    def _client(self, addresses: Sequence[str]) -> nullcontext[Any]:
        def call(method: str, *arguments: Any, **options: Any) -> Any:
            reads = method in ("members", "get", "list")
            with Injector.current.simulated(method, unavailable(INJECTED), reads=reads), self.model() as model:
                if not any(
                    model.is_ready(MEMBER) if name == NAME else model.others_are_up
                    for name, address in model.cluster.addresses.items()
                    if any(
                        f"{ip}:7443" in addresses for ip in (OWN_ADDRESSES if address in OWN_ADDRESSES else [address])
                    )
                ):
                    raise unavailable("connection refused")
                return getattr(model.cluster, method)(*arguments, **options)

        return nullcontext(
            SimpleNamespace(**{name: partial(call, name) for name in vars(FakeClient) if name[0] != "_"})
        )

    def _prepare_join(self, *_: Any) -> node_pb2.PrepareJoinResponse:
        keys = files.PkiFolder(self.root / "ca").shared_files()
        with Injector.current.simulated("PrepareJoin", InstallError(INJECTED)):
            return node_pb2.PrepareJoinResponse(
                from_leader=True,
                members=[f"{address}:7443" for address in OTHERS.values()],
                ca_pem=keys["ca.crt"],
                keys=keys,
                settings=msgspec.json.encode(Settings(f"steersman {setup.cluster_identity(keys['ca.crt'])}")),
                time=rfc3339(SystemClock().now()),
            )
