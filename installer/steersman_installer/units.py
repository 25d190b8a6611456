"""The systemd units of a member and an agent: their text, and the flags in an installed unit."""

from __future__ import annotations

import re
import shlex
from pathlib import Path
from string import Template
from typing import Final

import steersman_control
from steersman._interfaces import with_host
from steersman_common import strictpath
from steersman_common.cluster.relocation import Location
from steersman_common.network.ipfamilies import host_of
from steersman_installer.flags import Flag, Flags
from steersman_installer.host import FILES, InstallError, Layout
from steersman_node.checks.servers import Server

MEMBER, AGENT, PODS = "steersman-control", "steersman-node", "steersman-pods"
PODS_CGROUP: Final = "steersman.slice/steersman-pods.service"
RESTRICTIONS: Final = Path(steersman_control.__file__).parent / "member/restrictions.conf"  # labs apply them too
HIDDEN_FROM_MEMBER: Final = ("/home", "/root", "/run/user", "/tmp", "/var/tmp")  # noqa: S108 - by those restrictions
FIRST_START_VARIABLE: Final = "STEERSMAN_MEMBERS"  # --initial-cluster or --join, from the file `first-start`
ADDRESS_FLAGS: Final = ("--address", "--advertise-grpc", "-listen")  # suffixes

_PLAIN = re.compile(r"[\w@%$+=:,./{}-]+", re.ASCII)


def member(layout: Layout, flags: Flags) -> str:
    writable = [layout.member_data, layout.pki, *filter(None, [audit_directory(flags)])]
    return _template(MEMBER).substitute(
        first_start=layout.first_start,
        command=_command(layout.current / "bin" / "steer-control", flags, f"${FIRST_START_VARIABLE}"),
        restrictions=RESTRICTIONS.read_text().rstrip(),
        writable=" ".join(_quote(str(path)) for path in writable),
    )


def audit_directory(flags: Flags) -> Path | None:
    """The directory of the audit log, to which the member must be able to write."""
    path = flags.get("--audit-log-path")
    return Path(path).parent if path.startswith("/") else None


def agent(layout: Layout, flags: Flags, *, cgroup_v2: bool) -> str:
    return _template(AGENT).substitute(
        command=_command(layout.current / "bin" / "steer-node", flags),
        pods=f" {PODS}.service" if cgroup_v2 else "",
        # The agent may not load modules. The kernel loads all others by itself when the agent uses them.
        modules=" modprobe@ip_vs.service" if flags.get("--proxy-mode") == "ipvs" else "",
    )


def pods(cgroup: str) -> str:
    return _template(PODS).substitute(cgroup=cgroup)


def _template(unit: str) -> Template:
    return Template((FILES / f"{unit}.service").read_text())


def _command(program: Path, flags: Flags, *variables: str) -> str:
    return " \\\n  ".join([f"{_quote(str(program))} run", *map(_argument, flags), *variables])


def _argument(flag: Flag) -> str:
    if not flag.value or flag.value.startswith("-") or flag.value == ";":
        return _quote(str(flag))
    return f"{flag.name} {_quote(flag.value)}"


def _quote(word: str) -> str:
    if not word.isprintable():
        raise InstallError(f"the flag value {word!r} contains a control character")
    return word if _PLAIN.fullmatch(word) else '"' + word.replace("\\", "\\\\").replace('"', '\\"') + '"'


def literal(flags: Flags) -> Flags:
    """The same flags, protected from systemd's expansion of $VARIABLES and %specifiers."""
    return Flags(tuple(Flag(name, value and value.replace("%", "%%").replace("$", "$$")) for name, value in flags))


def expanded(flags: Flags) -> Flags:
    """The flags as the server gets them from systemd, without those that depend on a variable."""
    return Flags(
        tuple(
            Flag(name, value and value.replace("%%", "%").replace("$$", "$"))
            for name, value in flags
            if "$" not in (value or "").replace("$$", "")
        )
    )


def command_of(text: str) -> tuple[Path, Flags] | None:
    """The program and the flags of a unit that this or an earlier release has written. Raises InstallError."""
    lines = "\n".join(line for line in text.splitlines() if not line.lstrip().startswith(("#", ";")))
    for line in lines.replace("\\\n", " ").splitlines():
        if line.startswith("ExecStart="):
            try:
                program, _, *words = shlex.split(line.removeprefix("ExecStart="))
            except ValueError as error:
                raise InstallError(f"cannot read the unit's {line[:60]}…: {error}") from None
            return Path(program), Flags.parse(word for word in words if word != f"${FIRST_START_VARIABLE}")
    return None


def installed_flags(layout: Layout, unit: str) -> Flags | None:
    """The flags of an installed server, with the host's current address; None if the host has no such unit."""
    if (command := _installed(layout, unit)) is None:
        return None
    program, flags = command
    return relocated(flags, Server(program.name, tuple(flags.words)).location())


def relocated(flags: Flags, location: Location) -> Flags:
    """Replace the host's former address in the flags, as the server does when it starts."""
    return Flags(
        tuple(
            Flag(name, location.relocated(value) if value and name.endswith(ADDRESS_FLAGS) else value)
            for name, value in flags
        )
    )


def own_address(flags: Flags) -> str:
    """Return the host's address in the flags of a member or an agent."""
    return flags.get("--address") or host_of(flags.get("--raft-listen"))


def at_address(flags: Flags, address: str) -> Flags:
    """Replace the host's address in the flags of a member or an agent."""
    former = own_address(flags)
    return Flags(
        tuple(
            Flag(
                name,
                with_host(value, former, address) if value and name.endswith((*ADDRESS_FLAGS, "--server")) else value,
            )
            for name, value in flags
        )
    )


def _installed(layout: Layout, unit: str) -> tuple[Path, Flags] | None:
    path = layout.unit(unit)
    return command_of(path.read_text()) if strictpath.exists(path) else None


def installed_layout(default: Layout) -> Layout:
    """The directories that the installed units name. An inventory can have moved them."""
    for unit in (MEMBER, AGENT):
        if command := _installed(default, unit):
            program, flags = command
            if (
                program.parent.parent.name != default.current.name
                or Path(flags.get("--data-dir")).name not in (default.member_data.name, default.agent_data.name)
                or Path(flags.get("--pki-dir") or Path(flags.get("--token-file")).parent).name not in ("pki", "node")
            ):
                raise InstallError(
                    f"{default.unit(unit)} was not written by Steersman's installer: manage this host by hand, or "
                    "remove the unit"
                )
            etc = Path(flags.get("--pki-dir") or Path(flags.get("--token-file")).parent).parent
            return Layout(program.parents[2], etc, Path(flags.get("--data-dir")).parent, default.units, default.run)
    return default
