"""Releases on a host: self-contained virtual environments in /opt/steersman/releases, of which `current` is in use.

The servers never run from the installation that the administrator typed the command in. That installation may be in a
home directory, which the member's sandbox hides. pip may also change it while the servers run. The release `previous`
is kept for a rollback.
"""

from __future__ import annotations

import shutil
import sys
from collections.abc import Callable
from importlib.metadata import distribution
from pathlib import Path
from typing import Final

from steersman_common import strictpath
from steersman_installer import formerlayout, hostfacts, interpreter, packing, units
from steersman_installer.flags import Flags
from steersman_installer.host import CommandError, Host, InstallError, run
from steersman_installer.packing import Release

PROGRAMS_DIRECTORY: Final = Path("/usr/local/bin")
COMPILED_WHOLE: Final = ("steersman*", "click", "rich")  # the servers import the other libraries of `steer`
# Importing these compiles the parts of the libraries that are used. The member cannot write bytecode itself.
SERVER_MODULES: Final = (
    "steersman_control.main",
    "steersman_control.member.member",
    "steersman_control.simulation.process",
    "steersman_node.main",
    "steersman_net.dns.process",
)


def install_running(host: Host) -> Path:
    """Make the running installation a release of this host; return its directory. Raises InstallError."""
    prefix = Path(sys.prefix).resolve()
    if strictpath.exists(prefix / packing.VERSION_FILE):
        return _install(host, Release.read(prefix), lambda target: shutil.copytree(prefix, target, symlinks=True))
    release = packing.running_release()
    return _install(host, release, lambda target: packing.assemble(target, release))


def install_archive(host: Host, archive: Path) -> Path:
    """Unpack a release archive; return its directory. Raises InstallError."""

    def unpack(target: Path) -> None:
        target.mkdir()
        run("tar", "-xzf", archive, "--no-same-owner", "-C", target)

    return _install(host, Release.of_archive(archive), unpack)


def _install(host: Host, release: Release, fill: Callable[[Path], object]) -> Path:
    """Install a release atomically unless it exists, and return its directory. `fill` writes its files."""
    directory = host.layout.releases / release.id
    if strictpath.exists(directory / packing.VERSION_FILE):
        return directory
    python = interpreter.find(release.platform)
    partial = directory.with_name(f"{release.id}.part")
    for incomplete in (partial, directory):
        shutil.rmtree(incomplete, ignore_errors=True)
    if (free_mib := hostfacts.free_mib(directory)) < hostfacts.RELEASE_MIB:
        raise InstallError(
            f"release {release} was not installed, because only {free_mib} MiB are free for {host.layout.home}: at least "
            f"{hostfacts.RELEASE_MIB} MiB are required"
        )
    host.directory(host.layout.releases)
    host.change(directory)
    try:
        fill(partial)
        packing.link_python(partial, python)
        compile_bytecode(partial)
        run("chmod", "-R", "a+rX,go-w", partial)  # the installation may have been made with any umask
        run("restorecon", "-R", partial, check=False)  # with SELinux, copies keep the labels of a home directory
        run("sync", "--file-system", partial)
        partial.rename(directory)
    finally:
        shutil.rmtree(partial, ignore_errors=True)
    host.progress(f"installed release {release} in {directory}")
    return directory


def compile_bytecode(directory: Path) -> None:
    """Compile what the servers and `steer` import, unless the release came compiled. Raises InstallError."""
    if not strictpath.exists(directory / packing.COMPILED_FILE):
        python = directory / "bin" / "python3"
        # Serves 0.9.0: a rollback to its archive.
        modules = formerlayout.SERVER_MODULES if formerlayout.is_used_by(directory) else SERVER_MODULES
        run(python, "-I", "-c", f"import {', '.join(modules)}")
        # Users who run `steer` cannot write bytecode here.
        packages = [path for name in COMPILED_WHOLE for path in directory.glob(f"lib/*/site-packages/{name}/")]
        run(python, "-I", "-m", "compileall", "-qq", *packages, check=False)
        (directory / packing.COMPILED_FILE).touch()


def check_flags(directory: Path, unit: str, flags: Flags) -> None:
    """Raise InstallError unless a release's server accepts these flags. The server parses them even with --help."""
    program = directory / "bin" / unit.replace("steersman", "steer")
    python = program.with_name("python3")
    if python.is_symlink() and not strictpath.exists(python):
        raise InstallError(
            f"release {directory.name} cannot run, because {python.readlink()} was removed: pass an archive of that "
            "version for the host's current Python, from `scripts/build-release --python VERSION`"
        )
    try:
        run(program, "run", *flags.words, "--help")
    except CommandError as error:
        reason = error.output.rpartition("\n")[2]
        raise InstallError(
            f"{program.name} of release {directory.name} does not accept this host's flags, so it was not started: {reason}. "
            "Remove an unknown flag with `steer cluster init --unset` or `steer cluster join --unset`, or from the inventory"
        ) from None


def in_use(host: Host) -> Path | None:
    return host.layout.current.resolve() if strictpath.exists(host.layout.current) else None


def activate(host: Host, directory: Path, previous: Path | None = None) -> None:
    """Make a release the current one. The servers use it from their next start.

    `previous` is the release to roll back to. The default is the release that is replaced.
    """
    layout, before = host.layout, in_use(host)
    if previous is None and before != directory.resolve():
        previous = before
    if previous is not None:
        host.link(layout.previous, layout.releases / previous.name)
    for kept in (directory, layout.previous):
        interpreter.save(host, kept.resolve())
    host.link(layout.current, directory, restart=[units.MEMBER, units.AGENT])
    host.directory(PROGRAMS_DIRECTORY)
    for program in packing.programs(distribution("steersman")):
        link = PROGRAMS_DIRECTORY / program.name
        if link.is_symlink() or not strictpath.exists(link):  # a regular file is pip's, or the administrator's
            host.link(link, layout.current / "bin" / program.name)


def remove_unused(host: Host) -> None:
    """Delete all releases but the current one, the previous one, and the one that this process runs from."""
    kept = {path.resolve() for path in (host.layout.current, host.layout.previous, Path(sys.prefix))}
    for directory in host.layout.releases.iterdir():
        if strictpath.is_dir(directory) and directory.resolve() not in kept and host.change(directory):
            (directory / packing.VERSION_FILE).unlink(missing_ok=True)  # a half-deleted release must not look complete
            shutil.rmtree(directory)
