"""Keeps a release working after a distribution upgrade has removed its Python.

A release runs on the host's Python, which gets the distribution's security updates. It also keeps a copy:

    bin/python3      a script that runs the host's Python if no link in host-python is broken, and otherwise the copy
    host-python/     links to the host's interpreter, its standard library and the shared libraries of both
    saved-python/    the copy of all these

This needs nothing from the release's own code, so it also protects an older release that is kept for a rollback.

The copy is made when a release is activated. It has no glibc, takes 47 MiB on Debian 12, and gets no security updates.
The alternatives are worse. Shipping a Python would need a release for every fix of Python or OpenSSL. Holding the old
packages can block the distribution's upgrade. If the servers always ran from the copy, the host's updates would not
reach them, and needrestart would not restart them. The copy of a Python that bundles its libraries, such as conda's,
loads all of them from the copy because of its RPATH.
"""

from __future__ import annotations

import re
import shutil
import sys
from pathlib import Path
from typing import Final

from steersman_common import strictpath
from steersman_installer import _saved_python, packing, units
from steersman_installer.host import FILES, Host, InstallError, run
from steersman_installer.packing import Release
from steersman_node.checks.python import HOST_LINKS, SAVED_COPY, removed_files

# glibc is on every host, runs older programs, and works only with its own loader.
GLIBC: Final = re.compile(r"lib(c|m|dl|rt|util|pthread|resolv)\.so")
UNUSED: Final = (
    "*-packages",
    "sitecustomize.*",
    "config-*",
    "test",
    "ensurepip",
    "idlelib",
    "*tkinter*",
    "*.opt-?.pyc",
)
DESCRIBE: Final = "import os, sys; print(sys.platlibdir); print(os.path.dirname(os.__file__))"


def find(needed: packing.Platform) -> Path:
    """Return the interpreter for a release on this host. Raises InstallError."""
    native = packing.Platform.native()
    if needed == native and removed_files(Path(sys.prefix)):
        return Path(sys.executable)  # the script gives its copy to the new release
    system = Path(f"/usr/bin/python{needed.python}")
    if needed.architecture == native.architecture and strictpath.exists(system):
        return system
    if needed != native:
        raise InstallError(
            f"the release was built for {needed}, but this host has {native}: build it with `scripts/build-release "
            f"--python {native.python} --arch {native.architecture}`"
        )
    running = Path("/proc/self/exe").resolve()
    if any(map(running.is_relative_to, units.HIDDEN_FROM_MEMBER)):
        raise InstallError(
            f"services cannot use the Python in {running.parent}, because it is in a private directory: install "
            "Steersman with the system's Python, or with one in /opt or /usr/local"
        )
    return running


def save(host: Host, directory: Path) -> None:
    """Save a copy of a release's Python, unless that is done or too late. A failure leaves the release working."""
    python = directory / "bin" / "python3"
    if not python.is_symlink() or not strictpath.exists(python) or not host.change(directory / SAVED_COPY):
        return
    try:
        platlibdir, stdlib = run(python, "-I", "-S", "-c", DESCRIBE).splitlines()
        if not python.is_symlink():  # it was linked to another release's script
            return
        _remove_copy(directory)
        _copy(directory, python.resolve(), Path(stdlib), platlibdir)
        # Without `home`, each interpreter uses its own standard library.
        host.write(directory / "pyvenv.cfg", "include-system-site-packages = false\n")
        site = Release.read(directory).platform.site_packages(directory)
        host.write(site / "_saved_python.py", Path(_saved_python.__file__).read_bytes())
        run("chmod", "-R", "a+rX,go-w", directory / SAVED_COPY)
        run("restorecon", "-R", directory / SAVED_COPY, check=False)
        check = f"import _saved_python, ctypes, ssl, sys; assert sys.base_prefix.endswith('{SAVED_COPY}')"
        run(
            "env",
            f"LD_LIBRARY_PATH={directory / SAVED_COPY}/lib",
            directory / SAVED_COPY / "python3",
            "-I",
            "-c",
            check,
        )
        run("sync", "--file-system", directory)
        host.write(site / "_saved_python.pth", "import _saved_python; _saved_python.install()\n")
        host.write(python, (FILES / "python3.sh").read_text(), mode=0o755)
    except (InstallError, OSError) as error:
        if python.is_symlink():
            _remove_copy(directory)
        host.warn(
            f"release {directory.name} will stop working if {python.resolve()} is removed, because no copy of that "
            f"Python could be saved: {str(error)[:500]}. To try again, run `steer cluster upgrade`"
        )


def _remove_copy(directory: Path) -> None:
    for hook in directory.glob("lib/*/site-packages/_saved_python.pth"):
        hook.unlink()
    for name in (HOST_LINKS, SAVED_COPY):
        shutil.rmtree(directory / name, ignore_errors=True)


def _copy(directory: Path, program: Path, stdlib: Path, platlibdir: str) -> None:
    links, saved = directory / HOST_LINKS, directory / SAVED_COPY
    (saved / "lib").mkdir(parents=True)
    shutil.copy(program, saved / "python3")
    saved_stdlib = saved / platlibdir / stdlib.name
    shutil.copytree(stdlib, saved_stdlib, ignore=shutil.ignore_patterns(*UNUSED))
    modules = [stdlib / module.relative_to(saved_stdlib) for module in saved_stdlib.glob("lib-dynload/*.so")]
    listing = run("env", "--unset=LD_LIBRARY_PATH", "ldd", program, *modules)
    links.mkdir()
    (links / "python3").symlink_to(program)
    (links / "stdlib").symlink_to(stdlib / "asyncio" / "__init__.py")  # os.py would stay with Debian's minimal package
    for name, path in dict(re.findall(r"^\t([^\s/]+) => (/.+) \(", listing, re.MULTILINE)).items():
        if not GLIBC.match(name):
            shutil.copy(path, saved / "lib" / name)
            (links / name).symlink_to(Path(path).parent.resolve() / name)
