"""A Compose project with each kind of data, and what its containers show. The same code drives Docker and Steersman."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from steersman_lab.topology import Host
from tests.e2e.compose.comparison import write_archive
from tests.e2e.compose.exampleimages import stand_ins
from tests.e2e.raised import eventually
from tests.provisioning.administrator import USER, Administrator
from tests.provisioning.commands import give, switch_off, switch_on
from tests.provisioning.dockerhosts import install_docker
from tests.provisioning.plays import COMMAND_S

DIRECTORY = "/srv/shop"
LIBRARY = "/srv/library"
PORT = 8080
COMPOSE_FILE = f"""\
services:
  web:
    image: nginx:1.28-alpine
    restart: unless-stopped
    ports: ["{PORT}:80"]
    volumes:
      - ./nginx:/etc/nginx/conf.d:ro
      - ./media:/media
      - {LIBRARY}:/library
      - uploads:/uploads
      - ./hook.sh:/files/hook.sh:ro
      - ./tls.key:/files/tls.key:ro
    configs: [{{source: report, target: /files/report.sh}}]
    secrets: [{{source: token, target: /files/token}}]
    depends_on: [db, redis]
  worker:
    image: nginx:1.28-alpine
    restart: unless-stopped
    user: "33:33"
    entrypoint: [/worker.sh]
    volumes:
      - ./worker.sh:/worker.sh:ro
      - ./media/downloads:/downloads
      - ./media/index:/index:ro
  db:
    image: postgres:17-alpine
    restart: always
    environment: {{POSTGRES_PASSWORD: secret}}
    volumes: [./postgres:/var/lib/postgresql/data]
    networks: {{default: {{aliases: [database]}}}}
    healthcheck: {{test: pg_isready -h 127.0.0.1, start_period: 5m, start_interval: 1s}}
  redis:
    image: redis:7-alpine
    restart: unless-stopped
    command: redis-server --protected-mode no --appendonly yes --appendfsync always
    volumes: [redis:/data]
configs: {{report: {{file: report.sh}}}}
secrets: {{token: {{file: token}}}}
volumes: {{redis: {{}}, uploads: {{}}}}
"""
# Each start leaves a line in the container's own files and in its log. The file /tmp/crash makes it fail.
WORKER = """\
#!/bin/sh
trap exit TERM
run=$(cat /proc/sys/kernel/random/uuid)
echo "run $run" | tee -a /tmp/runs
until rm /tmp/crash 2>/dev/null; do sleep 0.2; done
exit 1
"""
NGINX = """\
server {
  listen 80;
  include /etc/nginx/conf.d/locations/*;
}
"""
# Path -> mode and content
FILES = {
    "compose.yaml": ("644", COMPOSE_FILE),
    "worker.sh": ("755", WORKER),
    "nginx/default.conf": ("644", NGINX),
    "nginx/locations/client": ("640", "location /client { return 200 $remote_addr; }\n"),
    "nginx/locations/media": ("644", "location /media { root /; }\n"),
    "hook.sh": ("750", "#!/bin/sh\necho hook\n"),
    "report.sh": ("755", "#!/bin/sh\necho report\n"),
    "tls.key": ("600", "key\n"),
    "token": ("400", "token\n"),
}
# What a careless copy loses. Root runs this in a directory, with a name for the new subdirectory.
WRITE_FILES = """
mkdir "$1"; cd "$1"
mkdir -m 2770 group; mkdir -m 1777 sticky; mkdir -m 700 private empty
echo photo >'été 2024.jpg'; echo hidden >.hidden; echo secret >private/key; echo shared >group/file
ln group/file hard-link; ln -s group/file link; ln -s /etc/passwd absolute-link; ln -s nowhere broken-link
chmod 600 private/key; chmod 444 .hidden; chown -R 70:71 private; chown -Rh 33:1000 group link
"""
LIST_FILES = """
cd "$1"
find . | sort | while read -r path; do stat -c '%N %F %u:%g %a' "$path"; done
find . -type f | sort | while read -r path; do echo "$(stat -c %h "$path") $(md5sum "$path")"; done
if touch probe 2>/dev/null; then rm probe; echo writable; fi
"""
# The copy of a file that everyone may read belongs to root, so only the owners of the others are compared.
SINGLE_FILES = """
cd /files
stat -c '%n %a' *
stat -c '%n %u:%g' hook.sh tls.key token
cat *; ./hook.sh; ./report.sh
"""
SQL = "psql -h /tmp -U postgres -tA -c"
# Name -> the service and its command
DATA = {
    "a read-only directory": ("web", f"set -- /etc/nginx/conf.d; {LIST_FILES}"),
    "a directory": ("web", f"set -- /media; {LIST_FILES}"),
    "a nested directory": ("worker", f"set -- /downloads; {LIST_FILES}"),
    "a nested file": ("worker", "stat -c '%u:%g %a' /index; cat /index"),
    "a directory outside the project": ("web", f"set -- /library; {LIST_FILES}"),
    "single files": ("web", SINGLE_FILES),
    "PostgreSQL": ("db", f"{SQL} 'select * from orders order by 1'; stat -c '%u:%g %a' /var/lib/postgresql/data"),
    "a named volume": ("web", f"set -- /uploads; {LIST_FILES}"),
    "Redis": ("redis", "redis-cli lrange orders 0 -1"),
}
COPIED = ("single files", "a named volume", "Redis")  # Steersman leaves the originals as they are
NAMES = "for name in db database shop-db-1; do nc -w 5 $name 5432 -e true; echo $name $?; done"


def prepare_server(admin: Administrator, host: Host, scratch: Path) -> None:
    """Give a host Docker, the images and the project, all of which the administrator may use."""
    site = admin.site
    install_docker(site, host)
    images = {name: image for name, image in stand_ins().items() if name in COMPOSE_FILE}
    write_archive(scratch / "images.tar", images)
    site.on(host, f"docker load --input {give(site, host, 'images.tar', (scratch / 'images.tar').read_bytes())}")
    site.on(host, f"usermod --append --groups docker {USER}")
    check_out(admin, host)
    site.on(host, f"install -d -o 33 -g 33 -m 2775 {DIRECTORY}/media/downloads; touch {DIRECTORY}/media/index")


def check_out(admin: Administrator, host: Host) -> None:
    """Write the project's own files, without any data."""
    admin.site.on(host, f"install -d -o {USER} -g {USER} {DIRECTORY}")
    for path, (mode, content) in FILES.items():
        admin.on(host, f"printf %s {shlex.quote(content)} | install -D -m {mode} /dev/stdin {DIRECTORY}/{path}")


@dataclass(frozen=True, slots=True)
class Project:
    """The project on a host. `program` is `docker` or `steer`."""

    admin: Administrator
    host: Host
    program: str

    def compose(self, arguments: str, code: int = 0) -> str:
        """Return the output of a Compose command, with its errors if it must fail."""
        errors = "2>&1" if code else ""
        return self.admin.on(self.host, f"(cd {DIRECTORY}; {self.program} compose {arguments} {errors})", code)

    def inside(self, service: str, script: str) -> str:
        return self.compose(f"exec -T {service} sh -c {shlex.quote(script)}")

    def await_services(self) -> None:
        """Wait until the services answer. An empty database answers too."""
        for service, script in (
            ("db", "pg_isready -h 127.0.0.1"),
            ("redis", "redis-cli ping | grep PONG"),
            ("worker", "cat /tmp/runs"),
            ("web", "wget -qO- http://127.0.0.1/client"),
        ):
            self._eventually(lambda service=service, script=script: self.inside(service, script), f"{service} answers")

    def write(self, order: str) -> None:
        """Add something with this name to each kind of data."""
        self.inside(
            "db", f"{SQL} \"create table if not exists orders (item text); insert into orders values ('{order}')\""
        )
        self.inside("redis", f"redis-cli rpush orders {order}")
        for directory in ("/media", "/library"):
            self.inside("web", f"set -e -- {order}; cd {directory}; {WRITE_FILES}")
        self.inside("web", f"set -e -- {order}; cd /uploads; chown 33:33 .; chmod 750 .; {WRITE_FILES}")
        self.inside("web", f"echo {order} >>/media/index")
        self.inside("worker", f"echo {order} >/downloads/{order}")

    def data(self) -> dict[str, str]:
        """What the containers see of each kind of data, with their errors."""
        seen = {}
        for kind, (service, script) in DATA.items():
            seen[kind] = self.inside(service, f"exec 2>&1; {script}\ntrue")
        return seen

    def network(self) -> dict[str, str]:
        """Which names resolve, and what the published port answers."""
        curl = "curl --silent --max-time 10 --noproxy '*'"
        from_outside = self.admin.site.run("sh", "-c", f"{curl} {self.host.address}:{PORT}/client")
        file = "media/downloads/first"
        return {
            "names": self.inside("web", NAMES),
            "the client's address": from_outside.stdout,
            "localhost": self.admin.on(self.host, f"{curl} localhost:{PORT}/{file} || true"),
            "from a container": self.inside("worker", f"timeout 10 wget -qO- {self.host.address}:{PORT}/{file}; true"),
        }

    def survivors(self, event: str) -> dict[str, object]:
        """Let one of the `EVENTS` happen, and return how many of the worker's runs its files and its log then have."""
        before = self._last_run()
        meanwhile = EVENTS[event](self)
        self._eventually(lambda: self._last_run() != before, "the worker has started again")
        self._eventually(lambda: self._last_run() in self.compose("logs worker"), "the log has the new run")
        self.await_services()
        return {"files": self.inside("worker", "grep -c run /tmp/runs"), "log": self._logged_runs(), **meanwhile}

    def _last_run(self) -> str:
        return self.inside("worker", "grep run /tmp/runs").split()[-1]

    def _logged_runs(self) -> int:
        return self.compose("logs worker").count("run ")

    def _eventually(self, condition: Callable[[], object], what: str) -> None:
        eventually(condition, what, within=COMMAND_S, every=1)

    def crash(self) -> Mapping[str, object]:
        self.inside("worker", "touch /tmp/crash")
        return {}

    def restart(self) -> Mapping[str, object]:
        self.compose("restart worker")
        return {}

    def stop(self) -> Mapping[str, object]:
        self.compose("stop worker")
        logged = self._logged_runs()
        self.compose("start worker")
        return {"log while stopped": logged}

    def stop_and_up(self) -> Mapping[str, object]:
        self.compose("stop")
        self.compose("up --wait")
        return {}

    def reboot(self) -> Mapping[str, object]:
        switch_off(self.admin.site, self.host)
        switch_on(self.admin.site, self.host)
        return {}

    def reboot_while_stopped(self) -> Mapping[str, object]:
        self.compose("stop worker")
        self.reboot()
        self._eventually(lambda: self.inside("db", "pg_isready -h 127.0.0.1"), "the database has started")
        running = self.compose("ps --status running --services").split()
        self.compose("start worker")
        return {"started by itself": "worker" in running}

    def recreate(self) -> Mapping[str, object]:
        self.compose("up --wait --force-recreate worker")
        return {}


# Each returns what it observes while the worker is down.
EVENTS: dict[str, Callable[[Project], Mapping[str, object]]] = {
    "a crash": Project.crash,
    "restart": Project.restart,
    "stop and start": Project.stop,
    "stop and up": Project.stop_and_up,
    "a reboot": Project.reboot,
    "a reboot while stopped": Project.reboot_while_stopped,
    "recreation": Project.recreate,
}
