"""A small PostgreSQL image from Debian's packages. Its directory /empty is a new database with the table `rows`."""

from __future__ import annotations

import re
from pathlib import Path

from steersman_lab.images import BuiltImage, File, build, busybox_files
from tests.vm import mirror
from tests.vm.cache import cached, run

PROGRAMS = "/usr/lib/postgresql/15/bin"
INITIALIZE = f"""
{PROGRAMS}/initdb --no-sync --wal-segsize=1 --locale=C --username=postgres /empty
echo 'host all all all trust' >>/empty/pg_hba.conf
echo 'create table rows (id uuid)' | {PROGRAMS}/postgres --single -D /empty postgres
"""


def _unpack(root: Path) -> None:
    run("mmdebstrap", "--variant=extract", "--include=postgresql-15,dash", "bookworm", root, mirror.upstream())
    (root / "etc/passwd").write_text("postgres:x:33:33::/:/bin/sh\n")
    run("install", "--directory", "--owner=33", root / "empty")
    run("install", "-D", "--mode=666", "/dev/null", root / "dev/null")
    run("chroot", "--userspec=33:33", root, "/bin/sh", "-ec", INITIALIZE)


def image() -> BuiltImage:
    root = cached("postgres", _unpack, INITIALIZE)
    programs, loader = [f"{PROGRAMS}/postgres", f"{PROGRAMS}/psql"], "/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2"
    listing = "".join(run("chroot", root, loader, "--list", program) for program in programs)
    paths = {root / name[1:] for name in (*programs, *re.findall(r"=> (/\S+)", listing))}
    for pattern in ("empty/**/*", "usr/share/postgresql/15/timezonesets/*", "usr/share/zoneinfo/Etc/*"):
        paths.update(root.glob(pattern))
    files = [
        File(f"/{path.relative_to(root)}", b"" if path.is_dir() else path.read_bytes(), 0o755, directory=path.is_dir())
        for path in sorted(paths)
    ]
    files += [File("/lib64/ld-linux-x86-64.so.2", link=loader), File("/usr/lib/postgresql/15/lib", directory=True)]
    return build([busybox_files(), files], env=[f"PATH={PROGRAMS}:/bin"], stop_signal="SIGINT")
