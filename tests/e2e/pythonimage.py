"""The files of an image that runs this machine's Python."""

from __future__ import annotations

import sys
import sysconfig
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from steersman_lab.images import File, busybox_files, shared_libraries

UNUSED: Final = {"test", "idlelib", "tkinter", "lib2to3", "ensurepip", "pydoc_data", "site-packages", "contrib"}


def python_files(packages: Mapping[Path, Path]) -> list[File]:
    """Busybox, /bin/python3 and its library. `packages` maps paths below /packages to this machine's files."""
    python = Path(sys.executable).resolve()
    library = Path(sysconfig.get_path("stdlib"))
    modules = {path.relative_to(library): path for path in library.rglob("*")}
    files = [*busybox_files(), File(str(python), python.read_bytes(), 0o755), File("/bin/python3", link=str(python))]
    files += shared_libraries(python)
    for target, sources in ((library, modules), (Path("/packages"), packages)):
        for relative, path in sources.items():
            if not path.is_file() or path.suffix not in (".py", ".so") or UNUSED.intersection(relative.parts):
                continue
            files.append(File(str(target / relative), path.read_bytes()))
            if path.suffix == ".so":
                files += shared_libraries(path)
    return list({file.path: file for file in files}.values())
