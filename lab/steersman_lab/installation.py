"""Makes this installation of Python and Steersman usable for a lab's members, which run as another user.

The installation is often in a home directory that no other user can enter, and the members cannot write bytecode to it.
"""

from __future__ import annotations

import os
import py_compile
import stat
import subprocess
import sys
from contextlib import suppress
from functools import cache
from importlib.util import cache_from_source
from pathlib import Path
from typing import Final

import click

import steersman
import steersman_common
import steersman_control
import steersman_storage

CONTROL: Final = Path(steersman_control.__file__).parent
SDK: Final = Path(steersman.__file__).parent
COMMON: Final = Path(steersman_common.__file__).parent
STORAGE: Final = Path(steersman_storage.__file__).parent
LIBRARY: Final = Path(click.__file__)  # stands for all installed dependencies
PACKAGES: Final = (CONTROL, STORAGE, COMMON, SDK)  # those that a member may import
MEMBER_MODULES: Final = "steersman_control.main, steersman_control.member.member, steersman_control.simulation.process"


def directories() -> list[Path]:
    """The directories that a member's code comes from: first their real paths, then those through symbolic links."""
    paths = {Path(sys.prefix), Path(sys.base_prefix), LIBRARY.parents[1], *(package.parent for package in PACKAGES)}
    program = Path(sys.executable)
    while program.is_symlink():
        program = Path(os.path.normpath(program.parent / program.readlink()))
        paths.add(program.parent)
    real_paths = {path.resolve() for path in paths}
    return [*sorted(real_paths), *sorted(paths - real_paths)]


def private_parent(path: Path) -> Path | None:
    """The outermost directory above `path` that other users cannot enter."""
    return next((parent for parent in reversed(path.parents) if not parent.stat().st_mode & stat.S_IXOTH), None)


@cache
def private_file() -> Path | None:
    """A part of the installation that other users cannot read, as after installing with the umask 077."""
    paths = (*directories(), Path(sys.executable), LIBRARY, *_sources())
    return next((path for path in paths if not path.stat().st_mode & stat.S_IROTH), None)


@cache
def _sources() -> list[Path]:
    """Return the Steersman source files that a member may import."""
    return [path for package in PACKAGES for path in package.rglob("[!.]*.py")]


@cache
def refresh_bytecode() -> None:
    """Compile the modules that every member would otherwise compile again at every start."""
    if sys.dont_write_bytecode or not os.access(CONTROL, os.W_OK):
        return
    # Importing compiles the parts of the dependencies that are used. Some installers, such as uv, compile nothing.
    if _lacks_bytecode(CONTROL / "member" / "member.py"):
        subprocess.run([sys.executable, "-P", "-c", f"import {MEMBER_MODULES}"], check=False)
    for source in filter(_lacks_bytecode, _sources()):
        with suppress(OSError):  # bytecode is only an optimization
            py_compile.compile(str(source), quiet=2)


def _lacks_bytecode(source: Path) -> bool:
    try:
        return Path(cache_from_source(source)).stat().st_mtime < source.stat().st_mtime
    except FileNotFoundError:
        return True
