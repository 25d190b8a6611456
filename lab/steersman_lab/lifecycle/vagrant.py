"""The provider `vagrant`: each host is a virtual machine from the project's `Vagrantfile`, provisioned by Ansible,
which runs on the first machine.

A cluster has a Vagrant environment of its own, beside the copy of its credentials:

    ~/.steersman/clusters/NAME/vagrant/Vagrantfile   loads the project's Vagrantfile; `vagrant ssh node-1` works here
                                      /lab.yaml      its settings: name, sizes, network
                                      /.vagrant/     Vagrant's state
                                      /log           the output of Vagrant and Ansible

`vagrant up` creates and provisions the missing machines, so repeating the command completes a partly created cluster.
Each cluster has its own network.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import yaml

from steersman import config as configuration
from steersman import goyaml
from steersman._files import write_atomically
from steersman.texts import read_text
from steersman_cli.machine.progress import Progress
from steersman_lab.topology import LabError

if TYPE_CHECKING:
    from vagrant import Vagrant

PROJECT: Final = Path(__file__).resolve().parents[3]
# VirtualBox allows these by default. Its DHCP server uses .56, and `vagrant up` in a checkout uses .63, so they come last.
NETWORKS: Final = tuple(f"192.168.{number}.0/24" for number in (62, 61, 60, 59, 58, 57, 63, 56))
OWN_SETTINGS: Final = ("cluster", "control", "nodes", "network")  # other settings may come from the project's lab.yaml
LOCATION_VARIABLES: Final = (
    "VAGRANT_CWD",
    "VAGRANT_DOTFILE_PATH",
    "VAGRANT_VAGRANTFILE",
)  # these would point Vagrant at another environment
PROGRESS_PREFIXES: Final = ("==> ", "TASK [", "fatal: ", "Grafana", "Still working")  # the lines that are shown
PROPERTY_MARKER: Final = ":  -- "  # marks the output lines that list a machine's properties
OFF_STATES: Final = {"shutoff", "poweroff"}  # the names that libvirt and VirtualBox use
JOIN: Final = "ansible/join-node.yml"
LOG_TAIL_LINES: Final = 15  # number of log lines in an error message

VAGRANTFILE: Final = (
    "# The machines of one cluster, created by `steer cluster create`. You can run Vagrant's commands in this "
    'directory.\n# The settings are in lab.yaml.\nENV["STEERSMAN_LAB"] = File.join(__dir__, "lab.yaml")\nload '
    "{project!r}\n"
)


class VagrantProvider:
    """Manages clusters of virtual machines. `root` has a directory for each cluster, with its credentials."""

    name = "vagrant"

    def __init__(self, root: Path | None = None) -> None:
        self.root = root or Path.home() / ".steersman" / "clusters"

    def names(self) -> list[str]:
        return sorted(path.parent.parent.name for path in self.root.glob("*/vagrant/lab.yaml"))

    def check_privileges(self) -> None:
        """Vagrant runs as the user."""

    def create(self, name: str, control: int, nodes: int, progress: Progress) -> None:
        _check_machine()
        requested = {"cluster": name, "control": control, "nodes": nodes}
        if name in self.names():  # it was only partly created
            existing = self._settings(name)
            if any(existing.get(key) != value for key, value in requested.items()):
                raise LabError(
                    f"{name} was partly created with {existing.get('control')} members and {existing.get('nodes')} "
                    f"nodes: repeat the command with the same numbers, or run `steer cluster delete {name}`"
                )
        else:
            self._create_environment(name, requested)
        try:
            self._up(name, progress)
        except (KeyboardInterrupt, LabError) as error:
            raise LabError(
                f"{str(error) or 'interrupted'}\nThe machines created so far were kept. Repeat the command to "
                f"continue, or run `steer cluster delete {name}` to remove them"
            ) from None
        secrets = self.root / name
        try:
            config = configuration.load(secrets / "config.yaml", name)
        except configuration.ConfigError as error:
            raise LabError(f"Vagrant did not write the cluster's configuration: {error}") from None
        configuration.save(config)

    def _create_environment(self, name: str, requested: Mapping[str, Any]) -> None:
        taken = {self._settings(other).get("network") for other in self.names()}
        free = [network for network in NETWORKS if network not in taken]
        if not free:
            raise LabError(f"at most {len(NETWORKS)} Vagrant clusters can exist at once: delete one first")
        defaults = _read(PROJECT / "lab.yaml") if (PROJECT / "lab.yaml").exists() else {}
        # Prefer the network of a registry mirror on the workstation, which has the first address of each network.
        mirrors = os.environ.get("STEERSMAN_REGISTRY_MIRRORS", str(defaults.get("registry_mirrors", "")))
        free.sort(key=lambda network: network.removesuffix("0/24") not in mirrors)
        directory = self._directory(name)
        directory.mkdir(parents=True, mode=0o700)
        (directory / "Vagrantfile").write_text(VAGRANTFILE.format(project=str(PROJECT / "Vagrantfile")))
        self._write(name, {**defaults, "network": free[0], **requested})

    def access(self, name: str) -> configuration.ClusterConfig | None:  # noqa: ARG002
        """Return None: the credentials are in the configuration of the user who created the cluster."""
        return None

    def hosts(self, name: str) -> dict[str, str]:
        if shutil.which("vagrant") is None:
            return {}
        return {machine.name: machine.state for machine in self._run(name, lambda tool: tool.status()) if machine.name}

    def add_nodes(self, name: str, count: int, progress: Progress) -> None:
        _check_machine()
        settings = self._settings(name)
        self._write(name, {**settings, "nodes": settings["nodes"] + count})
        self._up(name, progress, playbook=JOIN)

    def remove_node(self, name: str, node: str, progress: Progress) -> None:
        _check_machine()
        self._run(name, lambda tool: tool.destroy(node))
        settings = self._settings(name)
        self._write(name, {**settings, "nodes": settings["nodes"] - 1})
        progress(f"the machine {node} was deleted")

    def is_stopped(self, name: str) -> bool:
        states = set(self.hosts(name).values())
        return bool(states) and states <= OFF_STATES

    def stop(self, name: str, progress: Progress) -> None:
        _check_machine()
        for machine in self.hosts(name):  # members first, so that none is left to evict the pods of a halted node
            self._run(name, lambda tool, machine=machine: tool.halt(machine))  # type: ignore[misc]
            progress(f"the machine {machine} is off")

    def start(self, name: str, progress: Progress) -> None:
        _check_machine()
        for machine in reversed(self.hosts(name)):  # members last, for the same reason
            self._run(name, lambda tool, machine=machine: tool.up(vm_name=machine, provision=False))  # type: ignore[misc]
            progress(f"the machine {machine} is running")

    def delete(self, name: str, progress: Progress) -> None:
        _check_machine()
        self._run(name, lambda tool: tool.destroy())
        progress("its machines were deleted")
        configuration.forget(name)
        shutil.rmtree(self.root / name)

    # --- a cluster's Vagrant environment ---

    def _directory(self, name: str) -> Path:
        return self.root / name / "vagrant"

    def _settings(self, name: str) -> dict[str, Any]:
        return _read(self._directory(name) / "lab.yaml")

    def _write(self, name: str, settings: Mapping[str, Any]) -> None:
        file = self._directory(name) / "lab.yaml"
        write_atomically(file, yaml.safe_dump(dict(settings), sort_keys=False))

    def _up(self, name: str, progress: Progress, *, playbook: str = "") -> None:
        """Create the missing machines, and provision them with `playbook` (default: the one in the settings).

        When interrupted, this waits until Vagrant has cleaned up: machines that it still works on could not be deleted.
        """
        # Always provision, because Vagrant marks a machine as provisioned before Ansible has succeeded.
        command = ["vagrant", "up", "--provision"]
        environment = self._environment() | ({"STEERSMAN_PLAYBOOK": playbook} if playbook else {})
        with (
            self._log(name).open("a") as log,
            subprocess.Popen(
                command,
                cwd=self._directory(name),
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                errors="replace",
                start_new_session=True,  # so that Vagrant gets Ctrl-C only once, forwarded by this process
            ) as process,
        ):
            assert process.stdout is not None
            try:
                for line in process.stdout:
                    log.write(line)
                    log.flush()
                    if line.startswith(PROGRESS_PREFIXES) and PROPERTY_MARKER not in line:
                        progress(line.removeprefix("==> ").rstrip(" *\n"))
            except KeyboardInterrupt:
                progress("interrupted: waiting for Vagrant to clean up")
                os.killpg(process.pid, signal.SIGINT)  # signal the whole process group, as a terminal would
                process.communicate()
                raise
        if process.returncode:
            raise self._failure(name, command[1], process.returncode)

    def _log(self, name: str) -> Path:
        return self._directory(name) / "log"

    def _environment(self) -> dict[str, str]:
        managed_variables = {*LOCATION_VARIABLES, *(f"STEERSMAN_{setting.upper()}" for setting in OWN_SETTINGS)}
        return {key: value for key, value in os.environ.items() if key not in managed_variables}

    def _run(self, name: str, work: Callable[[Vagrant], Any]) -> Any:
        """Run a Vagrant command in the cluster's environment. Raises LabError."""
        import vagrant  # noqa: PLC0415 - the import prints a warning if Vagrant is not installed

        into_log = vagrant.make_file_cm(str(self._log(name)))
        tool = vagrant.Vagrant(str(self._directory(name)), env=self._environment(), out_cm=into_log, err_cm=into_log)
        try:
            return work(tool)
        except subprocess.CalledProcessError as error:
            raise self._failure(name, error.cmd[1], error.returncode) from None

    def _failure(self, name: str, verb: str, code: int) -> LabError:
        log = self._log(name)
        lines = [line for line in log.read_text(errors="replace").splitlines() if line.strip()]
        log_tail = "\n  ".join(lines[-LOG_TAIL_LINES:])
        return LabError(f"`vagrant {verb}` failed with exit code {code} (log: {log}):\n  {log_tail}")


def _read(path: Path) -> dict[str, Any]:
    try:
        settings = goyaml.load(read_text(path)) or {}
    except (OSError, ValueError) as error:
        raise LabError(f"cannot read {path}: {error}") from None
    if not isinstance(settings, dict):
        raise LabError(f"{path} must be a mapping of settings")
    return settings


def _check_machine() -> None:
    if not (PROJECT / "Vagrantfile").exists():
        raise LabError(
            "the vagrant provider needs the project's Vagrantfile and ansible/ directory: run `steer` from a "
            "source checkout"
        )
    if shutil.which("vagrant") is None:
        raise LabError(
            "`vagrant` is not installed: install the Debian packages vagrant and vagrant-libvirt, or Vagrant "
            "with VirtualBox. Or use `--provider netns`, which needs neither"
        )
