"""On Debian 13, `nft flush ruleset` spares the agent's tables, and they do not prevent a restart or an uninstall."""

from __future__ import annotations

from tests.vm.guest import Guest, wait_for
from tests.vm.scenarios.installed import MACHINE, install

__all__ = ("MACHINE", "STEPS")


def flush(guest: Guest) -> None:
    """The tables survive `nft flush ruleset`. The agent is paused, so that it cannot restore them."""
    _wait_until_owned(guest)
    pause, resume = (f"systemctl kill --kill-whom=main --signal={name} steersman-node" for name in ("STOP", "CONT"))
    tables = _root(guest, f"{pause}; nft flush ruleset; nft list tables; {resume}")
    assert {"table ip steersman", "table bridge steersman"} <= set(tables.splitlines())


def restart(guest: Guest) -> None:
    """The next agent owns the tables, after a restart and after a crash."""
    for command in ("restart", "kill --kill-whom=main --signal=KILL"):
        before = _agent_pid(guest)
        _root(guest, f"systemctl {command} steersman-node")
        wait_for(lambda before=before: _agent_pid(guest) not in ("0", before), "another agent runs")
        _wait_until_owned(guest)


def uninstall(guest: Guest) -> None:
    """No table is left."""
    guest.run("sudo steersman/.venv/bin/steer cluster uninstall --yes --delete-volumes")
    assert "steersman" not in _root(guest, "nft list tables")


STEPS = (install, flush, restart, uninstall)


def _wait_until_owned(guest: Guest) -> None:
    wait_for(lambda: "flags owner,persist" in _table(guest), "the agent owns its table")


def _agent_pid(guest: Guest) -> str:
    return _root(guest, "systemctl show --value --property MainPID steersman-node").strip()


def _table(guest: Guest) -> str:
    return _root(
        guest, "nft list table ip steersman 2>&1 | grep -E 'flags (owner|persist)|chain (foreign|ingress-)' || true"
    )


def _root(guest: Guest, script: str) -> str:
    return guest.run(script, user="root")
