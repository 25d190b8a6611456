"""Opens a new member's ports in ufw or firewalld, and lists them in a warning for any other firewall.

With a private address, the ports are open only on its interface, to private sources, and to the pods. The agent opens a
node's ports itself (`steersman_net.firewall`). Rules that already mention a port are the administrator's decision, and may
restrict it to some sources, so they are never changed.

The record is a shell script that removes our rules, for `files/leave.sh`. It is written before a rule is added. While
the host moves to another address, it has the rules for both addresses, which are marked as `NEW` and `FORMER`.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

from steersman_common import strictpath
from steersman_common.network import proxyhealth
from steersman_common.network.ipfamilies import is_private
from steersman_installer import frontends
from steersman_installer.frontends import Frontend, Rule
from steersman_installer.host import Host, InstallError, run
from steersman_net.firewall.listings import PortRule, covered
from steersman_node.checks import firewall

RECORD: Final = "firewall"
NEW, FORMER = "new", "former"
MARK_SEPARATOR: Final = " # "


def open_ports(host: Host, address: str, ports: Sequence[int], public: Collection[int] = ()) -> None:
    """Allow TCP connections to a new member. The `public` ports admit everyone in any case. Raises InstallError."""
    frontend = frontends.active(address)
    if frontend is None:
        name_ports(host, address, ports)
        return
    record = _read(host)  # of an interrupted run
    foreign = [port for port in covered(ports, frontend.rules()) if port not in covered(ports, _own_rules(record))]
    if not record:
        _warn_about_foreign_rules(host, frontend, foreign)
    if closed := [port for port in ports if port not in foreign]:
        rules = _rules(frontend, closed, public)
        _add(host, frontend, rules, dict.fromkeys(record, FORMER) | {rule.remove: "" for rule in rules})
        close_former(host)


def follow(host: Host, address: str, ports: Sequence[int], public: Collection[int] | None = None) -> None:
    """Add our rules for the member's current address. `close_former` removes the others. Raises InstallError.

    The `public` ports admit everyone in any case. By default, those are the ports that do so now.
    """
    record = _read(host)
    own = covered(ports, _own_rules(record))
    is_deliberate = public is not None
    frontend = frontends.active(address) if own or is_deliberate else None
    if frontend is None:
        return
    if public is None:
        current = _own_rules(command for command, mark in record.items() if mark != FORMER)
        public = covered(ports, (rule for rule in current if rule.admits_everyone))
    else:
        _warn_about_foreign_rules(host, frontend, [port for port in ports if port not in own])
    rules = _rules(frontend, own, public)
    updated = dict.fromkeys(record, FORMER)
    for rule in rules:
        updated[rule.remove] = NEW if record.get(rule.remove, NEW) == NEW else ""
    if any(updated.values()) or updated != record:
        _add(host, frontend, rules, updated)


def close_former(host: Host) -> None:
    """Remove our rules for the member's former address."""
    _remove(host, FORMER)


def close_new(host: Host) -> None:
    """Undo `follow`."""
    _remove(host, NEW)


def has_former(host: Host) -> bool:
    return FORMER in _read(host).values()


def _rules(frontend: Frontend, ports: Sequence[int], public: Collection[int]) -> list[Rule]:
    private = [port for port in ports if is_private(frontend.address) and port not in public]
    others = [port for port in ports if port not in private]
    return [
        *(frontend.for_private_sources(private) if private else ()),
        *(frontend.for_everyone(others) if others else ()),
    ]


def _add(host: Host, frontend: Frontend, rules: Sequence[Rule], record: Mapping[str, str]) -> None:
    if not host.change(f"open ports in {frontend.name}"):
        return
    _write(host, record)
    for rule in rules:
        run(*shlex.split(rule.add))
    opened = set(_own_rules(rule.remove for rule in rules))
    if public := sorted(int(rule.ports) for rule in opened if rule.admits_everyone):
        host.progress(f"opened TCP ports {_listed(public)} in {frontend.name}, to everyone")
    if private := sorted(int(rule.ports) for rule in opened if not rule.admits_everyone):
        _explain_private_ports(host, frontend, private)


def explain_node_ports(host: Host, address: str) -> None:
    """Say which sources the agent admits to its health check."""
    if is_private(address) and (frontend := frontends.active(address)):
        _explain_private_ports(host, frontend, [proxyhealth.PORT])


def _explain_private_ports(host: Host, frontend: Frontend, ports: Sequence[int]) -> None:
    host.notify(
        f"{frontend.name} opens TCP {_listed(ports)} only to private addresses on "
        f"{frontends.interface_of(frontend.address) or 'any interface'}. To admit another client or host, run: "
        f"{frontend.admit_command(ports)}"
    )


def _remove(host: Host, removed_mark: str) -> None:
    record = _read(host)
    if any(record.values()) and host.change("remove outdated firewall rules"):
        for command, mark in record.items():
            if mark == removed_mark:
                _run_removal(host, command)
        _write(host, {command: "" for command, mark in record.items() if mark != removed_mark})


def _run_removal(host: Host, command: str) -> None:
    """Both programs accept a rule that is already gone. They fail if they were stopped or removed meanwhile."""
    try:
        run(*shlex.split(command))
    except InstallError as error:
        raise InstallError(
            f"{error}. If that firewall is no longer used, delete its lines from {host.layout.etc / RECORD}. Then repeat "
            "this command"
        ) from None


def _read(host: Host) -> dict[str, str]:
    """Return the commands that remove our rules, each with its mark."""
    path = host.layout.etc / RECORD
    lines = path.read_text().splitlines() if strictpath.exists(path) else []
    return {command: mark for command, _, mark in (line.partition(MARK_SEPARATOR) for line in lines) if command}


def _write(host: Host, record: Mapping[str, str]) -> None:
    lines = (command + (MARK_SEPARATOR + mark if mark else "") for command, mark in record.items())
    host.write(host.layout.etc / RECORD, "".join(f"{line}\n" for line in lines), mode=0o600)


def _own_rules(removals: Iterable[str]) -> list[PortRule]:
    return [rule for command in removals for rule in frontends.parse_removal(command)]


def _warn_about_foreign_rules(host: Host, frontend: Frontend, ports: Sequence[int]) -> None:
    if ports:
        host.warn(
            f"the rules of {frontend.name} for TCP ports {_listed(ports)} are yours, and were not changed: check that "
            f"they let the cluster's other hosts reach {frontend.address}"
        )


def warn_about_closed_ports(host: Host, address: str, ports: Sequence[int]) -> None:
    """Warn about an installed member's closed ports. They stay closed, because the administrator may rely on that."""
    try:
        frontend = frontends.active(address)
        mentioned = covered(ports, frontend.rules()) if frontend else ports
    except InstallError as error:
        host.warn(f"cannot check whether the firewall allows TCP ports {_listed(ports)}: {error}")
        return
    if frontend and (closed := [port for port in ports if port not in mentioned]):
        host.warn(
            f"{frontend.name} has no rule for TCP ports {_listed(closed)}. If other hosts cannot reach this member, "
            f"run: {frontend.admit_command(closed)}"
        )


def name_ports(host: Host, address: str, ports: Sequence[int]) -> None:
    """Warn if a firewall denies connections by default."""
    suspects = firewall.read(("input",))
    if any(suspect.denies_by_default for suspect in suspects or ()):
        for finding in firewall.judge_control(suspects, ports, address):
            host.warn(str(finding))


def _listed(ports: Iterable[int]) -> str:
    return ", ".join(map(str, ports))
