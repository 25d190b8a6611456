"""Injects faults over SSH into machines that `ansible/` has set up.

Before a fault begins, a systemd timer is set on the host to undo it. The host therefore recovers even if the drill is
killed or can no longer reach the host.

Processes are killed, but no machine is switched off. The drill `clock-jump` needs libfaketime.
"""

from __future__ import annotations

import shlex
import subprocess
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from functools import partial
from typing import Final

from steersman import Client
from steersman.types import Node
from steersman_cli.machine import sshcommand
from steersman_common.network.ipfamilies import host_of
from steersman_lab import faults
from steersman_lab.drill.hosts import Fault
from steersman_lab.topology import LabError

COMMAND_S: Final = 120.0
SPARE_S: Final = 120  # added to a fault's duration, so that the drill has time to start and remove the fault
AS_ROOT: Final = 'if [ "$(id -u)" = 0 ]; then sh -e; else sudo -n sh -e; fi'
MEMBER, AGENT = "steersman-control", "steersman-node"  # systemd units
FOLDER: Final = "/run/steersman-drill"  # exists while a fault is active
TIMER: Final = "steersman-drill"
DROP_IN: Final = f"/run/systemd/system/{MEMBER}.service.d/drill.conf"
TASKS: Final = "ctr --namespace steersman tasks"


class Machines:
    """Implements `Hosts` over SSH.

    Args:
        ssh: the SSH command, with the placeholders {name} and {address} for the host.
        seconds: the duration of each fault.

    Raises:
        LabError: a host is unreachable, or was not set up as the playbooks in `ansible/` do.
    """

    killed_means = "killed"

    def __init__(self, name: str, client: Client, ssh: Sequence[str], seconds: float) -> None:
        members = {member.name: host_of(member.raft_address) for member in client.cluster_status().members}
        nodes = {node.name: node.internal_ip for node in client.list(Node)}
        self.name = name
        self.members: Sequence[str] = list(members)
        self.nodes: Sequence[str] = list(nodes)
        self._addresses = members | nodes
        self._ssh = ssh
        self._undone_after_s = round(seconds) + SPARE_S
        for host, address in self._addresses.items():
            unit = MEMBER if host in members else AGENT
            self._run_on(
                host,
                _require(
                    f"ip -o address | grep -qF {shlex.quote(f' {address}/')}",
                    f"the host does not have the address {address}",
                ),
                _require(f"systemctl is-active --quiet {unit}", f"the unit {unit} is not running"),
                _require(
                    f"[ ! -e {FOLDER} ]",
                    f"a fault from another drill is still active: run `sh {FOLDER}/undo` to remove it",
                ),
            )

    @contextmanager
    def members_killed(self, names: Sequence[str]) -> Iterator[None]:
        with ExitStack() as healing:
            for host in names:
                healing.enter_context(self._fault(host, _kill(MEMBER), [f"systemctl start {MEMBER}"]))
            yield

    def node_killed(self, name: str) -> Fault:
        """Simulate a power cut reversibly: block cluster traffic except SSH, and kill the agent and all containers."""
        cut, restore = self._cut([name])
        containers = f"for task in $({TASKS} list --quiet); do {TASKS} kill --all --signal KILL $task || true; done"
        return self._fault(name, [*cut, *_kill(AGENT), containers], [*restore, f"systemctl start {AGENT}"])

    @contextmanager
    def split(self, isolated: Sequence[str]) -> Iterator[None]:
        with ExitStack() as healing:
            for host in dict.fromkeys(isolated):
                healing.enter_context(self._fault(host, *self._cut(isolated)))
            yield

    def _cut(self, isolated: Sequence[str]) -> tuple[list[str], list[str]]:
        """Return the commands that drop traffic to the other hosts, except SSH replies, and the commands to undo that."""
        others = {*self._addresses.values()} - {self._addresses[host] for host in isolated}
        rules = ["priority 1 ipproto tcp sport 22 lookup main"]
        rules += [f"priority 2 to {shlex.quote(address)} blackhole" for address in sorted(others)]
        ip = "ip -6" if any(":" in address for address in others) else "ip"
        return [f"{ip} rule add {rule}" for rule in rules], [f"{ip} rule delete {rule}" for rule in reversed(rules)]

    def slow_disk(self, member: str) -> AbstractContextManager[Callable[[float], None]]:
        hook = _write(f"{FOLDER}/sitecustomize.py", (faults.SLOW_DISK / "sitecustomize.py").read_text())
        return self._started_with(member, {"PYTHONPATH": FOLDER, "SLOW_DISK": f"{FOLDER}/setting"}, hook)

    def own_clock(self, member: str) -> AbstractContextManager[Callable[[str], None]]:
        find = "ls /usr/lib/*/faketime/libfaketime.so.1 2>/dev/null"
        library, *_ = self._run_on(
            member, _require(find, "libfaketime is not installed: run apt-get install libfaketime")
        ).split()
        settings = {"LD_PRELOAD": library, "FAKETIME_TIMESTAMP_FILE": f"{FOLDER}/setting", **faults.FAKETIME}
        return self._started_with(member, settings)

    @contextmanager
    def _started_with(
        self, member: str, environment: dict[str, str], *before: str
    ) -> Iterator[Callable[[object], None]]:
        """Restart a member with extra environment variables.

        Yield a function that writes the file `setting`, which initially contains "+0".
        """

        def change(value: object) -> None:
            self._run_on(member, _write(f"{FOLDER}/setting", str(value)))

        unit = "[Service]\n" + "".join(f"Environment={name}={value}\n" for name, value in environment.items())
        files = [f"mkdir -p $(dirname {DROP_IN})", _write(DROP_IN, unit), _write(f"{FOLDER}/setting", "+0")]
        restart = ["systemctl daemon-reload", f"systemctl restart {MEMBER}"]
        with self._fault(member, [*before, *files, *restart], [f"rm -f {DROP_IN}", *restart]):
            yield change

    def disk(self, member: str) -> AbstractContextManager[Callable[[], Fault]]:
        """Fill all space that is not reserved for root."""
        command = self._run_on(
            member, f"cat /proc/$(systemctl show --value --property MainPID {MEMBER})/cmdline"
        ).split("\0")
        folder = shlex.quote(command[command.index("--data-dir") + 1])
        fill = f"fallocate --length $(df --output=avail --block-size=1 {folder} | tail -n 1) {folder}/drill-filler"
        filled = _require(f"{fill} || [ -s {folder}/drill-filler ]", "cannot fill the disk")
        return nullcontext(partial(self._fault, member, [filled], [f"rm -f {folder}/drill-filler"]))

    def running(self, argument: str) -> int:
        pattern = f"[{argument[0]}]{argument[1:]}"  # does not match grep itself
        count = f"grep -lszx {shlex.quote(pattern)} /proc/[0-9]*/cmdline | wc -l"
        with ThreadPoolExecutor() as pool:
            return sum(pool.map(lambda node: int(self._run_on(node, count)), self.nodes))

    def uptime(self, node: str) -> float:
        return float(self._run_on(node, "cat /proc/uptime").split()[0])

    @contextmanager
    def _fault(self, host: str, do: Sequence[str], undo: Sequence[str]) -> Iterator[None]:
        """Run the commands `do` on a host. Run `undo` on exit, or from the timer if the drill does not get there."""
        script = "\n".join([*undo, f"rm -r {FOLDER}", f"systemctl stop {TIMER}.timer"])
        timer = f"--collect --unit {TIMER} --on-active {self._undone_after_s} --timer-property AccuracySec=1"
        try:
            armed = [
                f"mkdir {FOLDER}",
                _write(f"{FOLDER}/undo", script),
                f"systemd-run --quiet {timer} sh {FOLDER}/undo",
            ]
            self._run_on(host, *armed)
            self._run_on(host, f"exec 9<{FOLDER}", "flock 9", *do)
            yield
        finally:  # take the lock, because an interrupted command may still be running on the host
            self._run_on(host, f"[ ! -e {FOLDER}/undo ] || flock {FOLDER} sh {FOLDER}/undo")

    def _run_on(self, host: str, *commands: str) -> str:
        """Run commands as root on a host, and return their output. Ctrl-C does not reach the SSH process."""
        argv = sshcommand.for_host(self._ssh, host, self._addresses[host])
        script = "\n".join(["{ umask 022", *commands, "} </dev/null\n"])
        try:
            result = subprocess.run(
                [*argv, AS_ROOT],
                input=sshcommand.marked(script),
                capture_output=True,
                text=True,
                timeout=COMMAND_S,
                start_new_session=True,
                check=False,
            )
        except (OSError, subprocess.TimeoutExpired) as error:
            raise LabError(f"cannot reach {host} with `{shlex.join(argv)}`: {error}") from None
        if result.returncode:
            reason = result.stderr.strip()[-500:] or f"exit code {result.returncode}"
            raise LabError(f"{host} (via `{shlex.join(argv)}`): {reason}")
        return sshcommand.own_output(result.stdout)


def _require(test: str, otherwise: str) -> str:
    """Return a shell command that exits with the message `otherwise` if the command `test` fails."""
    return f"{test} || {{ echo {shlex.quote(otherwise)} >&2; exit 1; }}"


def _write(path: str, text: str) -> str:
    """Return a shell command that writes a file atomically."""
    return f"printf %s {shlex.quote(text)} >{path}.new; mv {path}.new {path}"


def _kill(unit: str) -> list[str]:
    return [f"systemctl kill --kill-who main --signal KILL {unit}", f"systemctl stop {unit}"]
