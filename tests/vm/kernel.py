"""Boots Debian's kernel without the memory controller, on this machine's files, which the guest cannot change.

The guest has no network. The modules below have `needs("guest")`, so they run only there.
"""

from __future__ import annotations

import shlex
import subprocess
from pathlib import Path

from tests.provisioning.layouts import guest_disk
from tests.vm.cache import ROOT, locked

FEATURES = (
    "tests/integration/net/test_guest.py",
    "tests/integration/net/test_guest_nat.py",
    "tests/integration/net/test_proxymodes.py",
    "tests/integration/runtime/test_guest.py",
    "tests/integration/volumes/test_guest.py",
)
SELINUX = "tests/integration/runtime/test_guest_selinux.py"
WIREGUARD = "tests/e2e/network/test_guest_wireguard.py"
LAYOUTS = {path.stem.removeprefix("test_guest_"): str(path.relative_to(ROOT)) for path in guest_disk.MODULES}
PASSED = "pytest has passed"


def qemu_command(directory: Path, commands: str, *kernel_arguments: str) -> list[str]:
    """Return the command that boots a guest, which runs these shell commands."""
    with locked("kernel"):
        subprocess.run([ROOT / "tests/vm/kernel-initrd", directory, commands], check=True)
    arguments = ("console=ttyS0 quiet panic=-1 mitigations=off norandmaps cgroup_disable=memory", *kernel_arguments)
    return [
        "qemu-system-x86_64",
        "-no-reboot",
        *("-cpu", "Nehalem"),
        *("-m", "4096"),
        *("-nic", "none"),
        *("-display", "none"),
        *("-serial", "stdio"),
        *("-kernel", str(directory / "kernel")),
        *("-initrd", str(directory / "initrd")),
        *("-append", " ".join(arguments)),
        *("-virtfs", "local,path=/,mount_tag=machine,security_model=none,readonly=on,multidevs=remap"),
    ]


def pytest_in_guest(*arguments: str) -> str:
    options = ("-v", "--color=no", "-p", "no:cacheprovider", "--basetemp=/run/tests")
    return f".venv/bin/python -m pytest {shlex.join([*options, *arguments])} && echo {PASSED}"


def assert_passes(qemu: list[str]) -> None:
    has_passed = False
    with subprocess.Popen(qemu, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, errors="replace") as machine:
        try:
            for line in machine.stdout:
                print(line, end="", flush=True)
                has_passed |= line.startswith(PASSED)
        finally:
            machine.kill()
    assert has_passed, "the tests in the guest failed: see its console in the output"
