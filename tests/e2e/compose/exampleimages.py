"""Stand-ins for the images that `examples/django` pulls from Docker Hub.

They have Debian's nginx, PostgreSQL and Redis, and this machine's Python. Their commands, volumes and stop signals are
those of the official images. The example's requirements are already installed, so `pip` does nothing.
"""

from __future__ import annotations

import importlib.util
import marshal
import pickle
import re
import subprocess
import sys
import zlib
from pathlib import Path
from typing import Final

from steersman._files import write_atomically
from steersman_lab.images import BuiltImage, File, build, busybox_files, shared_libraries
from tests.e2e.datahistories import database
from tests.e2e.pythonimage import python_files
from tests.e2e.raised import ROOT
from tests.peers.upstream.debian import Debian

EXAMPLE: Final = ROOT / "examples" / "django"
DOWNLOADS: Final = ROOT / "build" / "django-example"
PACKAGES: Final = DOWNLOADS / sys.implementation.cache_tag
PATH: Final = "PATH=/usr/bin:/bin"
DATA: Final = "/var/lib/postgresql/data"
UNCHECKED_BYTECODE: Final = importlib.util.MAGIC_NUMBER + (1).to_bytes(4, "little") + bytes(8)  # PEP 552
NGINX_CONF: Final = b"""\
user www-data;
pid /tmp/nginx.pid;
error_log stderr;
events {}
http {
    access_log off;
    include /etc/nginx/conf.d/*.conf;
}
"""
POSTGRES_START: Final = f"""\
#!/bin/sh -e
chown nobody {DATA}
chmod 700 {DATA}
if [ ! -e {DATA}/PG_VERSION ]; then
    echo "$POSTGRES_PASSWORD" >/tmp/password
    su nobody -s /bin/sh -c '{database.program("initdb")} -U postgres --pwfile /tmp/password --wal-segsize 1 {DATA}'
    echo 'host all all all scram-sha-256' >>{DATA}/pg_hba.conf
fi
exec su nobody -s /bin/sh -c 'exec {database.program("postgres")} -D {DATA} -h "*" -k /tmp -c jit=off'
"""
UNUSED: Final = re.compile("/config-3|libdb-|sqlite|_test|_codecs_")  # each build copies its base image
GUNICORN: Final = b"#!/bin/python3\nfrom gunicorn.app.wsgiapp import run\nrun()\n"


def download() -> Debian:
    """Fetch the programs, unless that is done. Call this before entering a closed network."""
    if not PACKAGES.exists():
        uv = Path(sys.executable).with_name("uv")
        target = ("--python", Path(sys.executable).resolve(), "--target", PACKAGES)
        subprocess.run([uv, "pip", "install", "--quiet", *target, "-r", EXAMPLE / "requirements.txt"], check=True)
    return Debian(DOWNLOADS, ("nginx", "redis-tools"))


def stand_ins() -> dict[str, BuiltImage]:
    """Return the images by name. They are kept until this file changes."""
    debian = download()
    kept = PACKAGES.with_name(f"{PACKAGES.name}-{zlib.crc32(Path(__file__).read_bytes())}.pickle")
    if not kept.exists():
        images = {
            "nginx:1.28-alpine": _nginx(debian),
            "postgres:17-alpine": _postgres(),
            "python:3.15-alpine": _python(),
            "redis:7-alpine": _redis(debian),
        }
        write_atomically(kept, pickle.dumps(images))
    return pickle.loads(kept.read_bytes())


def _nginx(debian: Debian) -> BuiltImage:
    files = [
        *debian.programs("nginx"),
        File("/etc/nginx/nginx.conf", NGINX_CONF),
        *(File(path, directory=True) for path in ("/etc/nginx/conf.d", "/var/lib/nginx", "/var/log/nginx")),
    ]
    return build([busybox_files(), files], command=("nginx", "-g", "daemon off;"), env=(PATH,), stop_signal="SIGQUIT")


def _redis(debian: Debian) -> BuiltImage:
    files = debian.with_libraries(debian.find("redis-check-rdb"), "/usr/bin/redis-server")  # they are one program
    files = list({file.path: file for file in (*files, *debian.programs("redis-cli"))}.values())
    command = ("redis-server", "--protected-mode", "no")
    return build([busybox_files(), files], command=command, env=(PATH,), working_dir="/data", volumes=("/data",))


def _postgres() -> BuiltImage:
    programs = [Path(database.program(name)) for name in ("postgres", "initdb", "psql", "pg_isready")]
    home = programs[0].parents[1]
    files = [
        File("/usr/bin/start", POSTGRES_START.encode(), 0o755),
        *(File(f"/usr/bin/{client}", link=database.program(client)) for client in ("psql", "pg_isready")),
        File("/usr/share/zoneinfo/UTC", Path("/usr/share/zoneinfo/UTC").read_bytes()),
    ]
    for program in (*programs, home / "lib/plpgsql.so", home / "lib/dict_snowball.so"):
        files += [File(str(program), program.read_bytes(), 0o755), *shared_libraries(program)]
    for path in Path("/usr/share/postgresql", home.name).rglob("*"):
        if (path.is_file() and not {"man", "extension"}.intersection(path.parts)) or path.name.startswith("plpgsql"):
            files.append(File(str(path), path.read_bytes()))
    layer = list({file.path: file for file in files}.values())
    return build([busybox_files(), layer], command=("start",), env=(PATH,), volumes=(DATA,), stop_signal="SIGINT")


def _python() -> BuiltImage:
    """Modules are compiled beforehand, or every new container would compile them."""
    files = [
        File("/bin/python", link="python3"),
        File("/bin/pip", b"#!/bin/sh\n", 0o755),
        File("/bin/gunicorn", GUNICORN, 0o755),
        File("/usr/share/zoneinfo/UTC", Path("/usr/share/zoneinfo/UTC").read_bytes()),
    ]
    for library in PACKAGES.glob("*.libs/*"):
        files.append(File(f"/packages/{library.relative_to(PACKAGES)}", library.read_bytes()))
    for file in python_files({path.relative_to(PACKAGES): path for path in PACKAGES.rglob("*")}):
        if file.path.endswith(".py"):
            code = compile(file.data, file.path, "exec", optimize=2)
            files.append(File(f"{file.path}c", UNCHECKED_BYTECODE + marshal.dumps(code)))
        elif not file.path.startswith(str(PACKAGES)) and not UNUSED.search(file.path):
            files.append(file)
    return build([files], command=("python",), env=(PATH, "PYTHONPATH=/packages"))
