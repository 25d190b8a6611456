"""install-packages.sh and update-packages.sh with the real apt and dpkg, on the test's own root directory and repository."""

from __future__ import annotations

import fcntl
import hashlib
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from steersman_cli.machine import debian
from steersman_installer import hostfacts

APT_CONFIG = """
Dir "{root}";
Dir::State::status "{root}/var/lib/dpkg/status";
Dir::Log "{root}";
APT::Sandbox::User "root";
DPkg::Options {{ "--root={root}"; "--log=/dev/null"; }};
"""
UPDATE = Path(__file__).parents[3] / "ansible/files/update-packages.sh"
DIRECTORIES = ("etc/apt/apt.conf.d", "etc/apt/preferences.d", "var/lib/dpkg/updates", "var/lib/apt", "var/cache/apt")


class Machine:
    """A root directory with a package database, and a repository that its apt reads."""

    def __init__(self, directory: Path) -> None:
        self.root, self.repository, self.journal = directory / "root", directory / "repository", directory / "journal"
        for name in DIRECTORIES:
            (self.root / name).mkdir(parents=True)
        self.repository.mkdir()
        (self.root / "var/lib/dpkg/status").touch()
        (self.root / "etc/apt/sources.list").write_text(f"deb [trusted=yes] file:{self.repository} ./\n")
        (directory / "apt.conf").write_text(APT_CONFIG.format(root=self.root))
        self.environment = os.environ | {
            "APT_CONFIG": str(directory / "apt.conf"),
            "DPKG_ROOT": str(self.root),
            "DPKG_ADMINDIR": str(self.root / "var/lib/dpkg"),
            "STEERSMAN_INSTALL_JOURNAL": str(self.journal),
        }

    def run(self, *command: str | Path, check: bool = True) -> subprocess.CompletedProcess[str]:
        return subprocess.run(command, env=self.environment, input="", capture_output=True, text=True, check=check)

    def offer(self, name: str, version: str = "1", **fields: str) -> Path:
        """Put an empty package into the repository."""
        source = self.root.parent / f"{name}_{version}"
        (source / "DEBIAN").mkdir(parents=True, exist_ok=True)
        fields |= {"Package": name, "Version": version, "Architecture": "all", "Maintainer": "x", "Description": "x"}
        control = "".join(f"{key}: {value}\n" for key, value in fields.items())
        (source / "DEBIAN" / "control").write_text(control)
        archive = self.repository / f"{source.name}.deb"
        self.run("dpkg-deb", "-Znone", "--build", source, archive)
        digest = hashlib.sha256(archive.read_bytes()).hexdigest()
        with (self.repository / "Packages").open("a") as index:
            index.write(f"{control}Filename: ./{archive.name}\nSize: {archive.stat().st_size}\nSHA256: {digest}\n\n")
        return archive

    def has(self, name: str, *, action: str = "--install", **fields: str) -> None:
        self.run("dpkg", "--log=/dev/null", action, self.offer(name, **fields))

    def install(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        result = self.run(*debian.INSTALL, *arguments, check=False)
        print(result.stderr)  # shown if the test fails
        return result

    @property
    def packages(self) -> set[str]:
        return set(self.run("dpkg-query", "-W", "-f=${Package} ${Version} ${db:Status-Status}\n").stdout.splitlines())


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path)


def test_dependencies_are_named_and_added(machine: Machine) -> None:
    machine.offer("runc")
    machine.offer("containerd", Depends="runc")
    result = machine.install("containerd")
    assert "Adding these packages with apt: runc containerd" in result.stderr
    assert (result.returncode, machine.packages) == (0, {"containerd 1 installed", "runc 1 installed"})
    assert not machine.journal.exists()


def test_docker_is_not_removed(machine: Machine) -> None:
    machine.has("containerd.io", Provides="containerd, runc", Conflicts="containerd, runc")
    machine.has("docker-ce", Depends="containerd.io")
    machine.offer("containerd")
    machine.run("apt-get", "update")
    before = machine.packages
    result = machine.install("containerd")
    assert "apt would remove docker-ce, remove containerd.io" in result.stderr
    assert (result.returncode, machine.packages) == (1, before)


def needs_upgrade(machine: Machine, package: str) -> None:
    machine.has(package)
    machine.offer(package, "2")
    machine.offer("uidmap", Depends=f"{package} (= 2)")


@pytest.mark.sample(1)
@pytest.mark.parametrize("package", ["login", "linux-libc-dev"])
def test_only_required_upgrades_are_listed_and_made(machine: Machine, package: str) -> None:
    needs_upgrade(machine, package)
    machine.has("vim")
    machine.offer("vim", "2")
    result = machine.install("uidmap", "vim")
    assert f"as the new ones require: {package}\n" in result.stderr
    assert (result.returncode, machine.packages) == (
        0,
        {f"{package} 2 installed", "uidmap 1 installed", "vim 1 installed"},
    )


@pytest.mark.sample(1)
@pytest.mark.parametrize("package", ["containerd.io", "docker-ce", "ufw", "openssh-server", "linux-image-amd64"])
def test_a_protected_package_is_not_upgraded(machine: Machine, package: str) -> None:
    needs_upgrade(machine, package)
    result = machine.install("--yes", "uidmap")
    assert f"apt would upgrade {package}" in result.stderr
    assert "run: sudo apt-get install --no-install-recommends uidmap" in result.stderr
    assert (result.returncode, machine.packages) == (1, {f"{package} 1 installed"})


@pytest.mark.release
@pytest.mark.parametrize(
    ("flags", "typed", "upgraded"),
    [((), b"n\n", False), ((), b"\x04", False), ((), b"\n", True), (("--yes",), b"n\n", True)],
)
def test_a_terminal_is_asked_before_an_upgrade(machine: Machine, flags, typed, upgraded) -> None:
    needs_upgrade(machine, "login")
    keyboard, terminal = os.openpty()
    os.write(keyboard, typed)
    result = subprocess.run(
        [*debian.INSTALL, *flags, "uidmap"], env=machine.environment, stdin=terminal, stderr=terminal, check=False
    )
    os.close(keyboard)
    os.close(terminal)
    expected = (0, {"login 2 installed", "uidmap 1 installed"}) if upgraded else (1, {"login 1 installed"})
    assert (result.returncode, machine.packages) == expected


@pytest.mark.release
def test_declining_an_upgrade_skips_only_the_optional_package(machine: Machine) -> None:
    needs_upgrade(machine, "login")
    machine.offer("runc")
    result = machine.install("--ask", "runc", "--optional", "uidmap")
    assert "skipping the optional package uidmap: you declined" in result.stderr
    assert (result.returncode, machine.packages) == (0, {"login 1 installed", "runc 1 installed"})


@pytest.mark.release
def test_outdated_package_lists_are_refreshed_after_a_declined_upgrade(machine: Machine) -> None:
    needs_upgrade(machine, "login")
    withdrawn = machine.offer("runc")
    sources = machine.root / "etc/apt/sources.list"
    sources.write_text(sources.read_text().replace("file:", "copy:"))  # with file:, the lists are always current
    machine.run("apt-get", "update")
    withdrawn.unlink()
    machine.offer("runc", "2")
    result = machine.install("--ask", "runc", "--optional", "uidmap")
    assert (result.returncode, machine.packages) == (0, {"login 1 installed", "runc 2 installed"}), result.stderr


@pytest.mark.release
def test_a_plan_that_changes_during_the_question_is_checked_again(machine: Machine) -> None:
    needs_upgrade(machine, "login")
    machine.has("docker-ce")
    command, pipe = [*debian.INSTALL, "--ask", "uidmap"], subprocess.PIPE
    with subprocess.Popen(command, env=machine.environment, stdin=pipe, stderr=pipe, text=True) as script:
        assert "Continue? [Y/n]\n" in script.stderr
        machine.offer("docker-ce", "2")
        machine.offer("uidmap", "2", Depends="docker-ce (= 2)")
        shutil.rmtree(machine.root / "var/lib/apt/lists")
        machine.run("apt-get", "update")
        assert "apt would upgrade docker-ce" in script.communicate("y\n")[1]
    assert machine.packages == {"login 1 installed", "docker-ce 1 installed"}


@pytest.mark.release
@pytest.mark.parametrize("locked", ["var/lib/apt/lists", "var/cache/apt/archives"])
def test_locked_package_lists_and_downloads_are_waited_for(machine: Machine, locked: str) -> None:
    machine.offer("runc")
    (machine.root / locked).mkdir()
    with (machine.root / locked / "lock").open("w") as lock:
        fcntl.lockf(lock, fcntl.LOCK_EX)
        script = subprocess.Popen([*debian.INSTALL, "runc"], env=machine.environment, stderr=subprocess.PIPE, text=True)
        assert "warning: waiting for another apt process\n" in script.stderr
    script.communicate()
    assert machine.packages == {"runc 1 installed"}


@pytest.mark.release
@pytest.mark.parametrize("step", ["download", "install"])
@pytest.mark.parametrize("locked", ["var/lib/apt/lists", "var/cache/apt/archives"])
def test_the_update_before_a_reboot_waits_for_apts_locks(machine: Machine, step: str, locked: str) -> None:
    machine.has("login")
    machine.offer("login", "2")
    machine.run("apt-get", "update")
    (machine.root / locked).mkdir(exist_ok=True)
    with (machine.root / locked / "lock").open("w") as lock:
        fcntl.lockf(lock, fcntl.LOCK_EX)
        script = subprocess.Popen([UPDATE, step], env=machine.environment, stderr=subprocess.PIPE, text=True)
        if (step, locked) != ("install", "var/lib/apt/lists"):  # that step does not refresh the lists
            assert "warning: waiting for another apt process\n" in script.stderr
    script.communicate()
    assert script.returncode == 0
    assert machine.packages == {"login 2 installed" if step == "install" else "login 1 installed"}


def test_the_update_before_a_reboot_fails_without_the_package_lists(machine: Machine) -> None:
    result = machine.run(UPDATE, "download", check=False)
    assert result.returncode != 0
    assert "Failed to fetch" in result.stdout + result.stderr


@pytest.mark.release
def test_an_upgrade_keeps_an_edited_configuration_file(machine: Machine) -> None:
    for version in "12":
        source = machine.root.parent / f"login_{version}"
        (source / "DEBIAN").mkdir(parents=True)
        (source / "DEBIAN/conffiles").write_text("/login.defs\n")
        (source / "login.defs").write_text(version)
    needs_upgrade(machine, "login")
    (machine.root / "login.defs").write_text("edited")
    assert machine.install("uidmap").returncode == 0
    assert (machine.root / "login.defs").read_text() == "edited"


@pytest.mark.release
def test_optional_packages_that_conflict_or_do_not_exist_are_skipped(machine: Machine) -> None:
    machine.has("podman-crun")
    machine.offer("crun", Conflicts="podman-crun")
    machine.offer("catatonit")
    result = machine.install("--optional", "crun", "unknown", "catatonit")
    assert "skipping the optional package crun: apt would remove podman-crun" in result.stderr
    assert "skipping the optional package unknown" in result.stderr
    assert (result.returncode, machine.packages) == (0, {"podman-crun 1 installed", "catatonit 1 installed"})


def test_the_users_unfinished_installation_is_left_alone(machine: Machine) -> None:
    machine.has("postgresql", action="--unpack")
    machine.offer("runc")
    result = machine.install("runc")
    assert "apt would configure the half-installed postgresql" in result.stderr
    assert (result.returncode, machine.packages) == (1, {"postgresql 1 unpacked"})


def test_the_scripts_own_unfinished_installation_is_finished(machine: Machine) -> None:
    machine.has("runc", action="--unpack")
    machine.offer("containerd", Depends="runc")
    machine.journal.write_text("runc containerd\n")
    result = machine.install()  # scripts/setup may find every program, and ask for nothing
    assert (result.returncode, machine.packages) == (0, {"runc 1 installed"})


def test_a_package_that_another_provides_is_not_missing(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    machine.has("containerd.io", Provides="containerd (= 2.2.1), runc")
    monkeypatch.setenv("DPKG_ADMINDIR", machine.environment["DPKG_ADMINDIR"])
    assert hostfacts.missing_packages(("containerd", "nftables", "runc")) == ["nftables"]
