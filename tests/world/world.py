"""Create a world, run programs on its workstation, and remove it.

All state is in one directory, so `World(directory)` attaches to a world that another process created.

The workstation has its own /run and an overlay on /etc, and shares all other files and the process table with the
machine. Its resolv.conf names a stub resolver, as with systemd-resolved, and it trusts only the world's CA.
STEERSMAN_OFFLINE and inherited proxy and CA variables are unset.
"""

from __future__ import annotations

import base64
import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Self

from tests.world import names
from tests.world.images import ImageStore, add_standard_images
from tests.world.log import Request, RequestLog
from tests.world.registry import RATE_LIMIT_FILE

ROOT = Path(__file__).resolve().parents[2]
SIDES = ("internet", "workstation")
# Variables that would tell a program about this machine's network instead of the world's.
FOREIGN_VARIABLE = re.compile(r"STEERSMAN_OFFLINE|(?i:\w+_proxy)|\w*(SSL|_CA_|_CERT)\w*|DOCKER_\w+|REGISTRY_AUTH_FILE")

INTERNET_ADDRESSES = {*names.ADDRESSES.values(), names.VPN_HOST_ADDRESS, names.LINK_LOCAL_ADDRESS}
INTERNET_SETUP = f"""
ip -batch - <<END
link set lo up
link add lan type veth peer name eth0 netns $WORKSTATION
address add {names.ROUTER_ADDRESS}/{names.LAN_PREFIX_LENGTH} dev lan
link set lan up
END
for address in {" ".join(sorted(INTERNET_ADDRESSES))}; do echo address add $address/32 dev lo; done | ip -batch -
"""
WORKSTATION_NETWORK = f"""
address add {names.WORKSTATION_ADDRESS}/{names.LAN_PREFIX_LENGTH} dev eth0
link set eth0 up
route add default via {names.ROUTER_ADDRESS}
"""
# The files of systemd-resolved: one names the stub, the other names the servers behind it.
FRESH_RUN = f"""
mount -n -t tmpfs -o mode=755 run /run
mkdir -p /run/systemd/resolve; mkdir -m 1777 /run/lock
printf 'nameserver {names.STUB_RESOLVER_ADDRESS}\\noptions edns0 trust-ad\\nsearch .\\n' >/run/systemd/resolve/stub-resolv.conf
printf 'nameserver {names.ROUTER_ADDRESS}\\nsearch .\\n' >/run/systemd/resolve/resolv.conf
"""
# Changes to /etc go to an overlay in memory. Mounts are shared in the end, as under systemd, but not with this machine.
WORKSTATION_SETUP = f"""
ip link set lo up
changes=$WORLD/etc-changes
mkdir "$changes"; mount -n -t tmpfs changes "$changes"; mkdir "$changes/upper" "$changes/work"
mount -n -t overlay -o "lowerdir=/etc,upperdir=$changes/upper,workdir=$changes/work" etc /etc
{FRESH_RUN}
ln -sfn ../run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
rm -rf /etc/hosts /etc/ssl/certs; mkdir -p /etc/ssl/certs
printf '127.0.0.1 localhost\\n127.0.1.1 %s\\n' "$(uname -n)" >/etc/hosts
cp "$WORLD/ca.crt" /etc/ssl/certs/ca-certificates.crt
openssl rehash /etc/ssl/certs
mount -n --make-rshared /
"""


class World:
    def __init__(self, directory: Path) -> None:
        self.directory = directory.resolve()
        self.ca_file = self.directory / "ca.crt"
        self.docker_config = self.directory / "docker" / "config.json"
        self.images = ImageStore(self.directory)
        self._log = RequestLog(self.directory)
        self._children = ExitStack()

    @classmethod
    def create(cls, directory: Path, *, detached: bool = False) -> Self:
        """Start a world in a new or empty directory. It ends with this process, unless it is `detached`."""
        world = cls(directory)
        world.docker_config.parent.mkdir(parents=True)
        world.docker_config.write_text('{"auths": {}}')
        try:
            world._write_certificates()
            add_standard_images(world.images)
            world._start("workstation", ["--net", "--mount"], WORKSTATION_SETUP, detached=detached)
            world._start("internet", ["--net"], INTERNET_SETUP, detached=detached)
            world.run("ip", "-batch", "-", input=WORKSTATION_NETWORK)
        except BaseException:
            world.close()
            raise
        return world

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    def close(self) -> None:
        """Stop the world's servers. Take labs down first: programs started in the world are not ended."""
        for side in SIDES:
            if pid := self.pid(side):
                os.kill(pid, signal.SIGKILL)
        self._children.close()

    def pid(self, side: str = "workstation") -> int:
        """The process that holds the namespaces of "workstation" or "internet", or 0 if it does not run."""
        try:
            pid = int((self.directory / f"{side}.pid").read_text())
            arguments = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
        except OSError:
            return 0
        return pid if {side.encode(), bytes(self.directory)} <= set(arguments) else 0

    def command(
        self, argv: Sequence[str | Path], *, env: Mapping[str, str] | None = None, cwd: Path | None = None
    ) -> list[str]:
        """The command line that runs `argv` on the workstation, with the variables of `env` added."""
        pid = self.pid()
        if not pid:
            raise RuntimeError(f"no world runs in {self.directory}")
        unset = {"STEERSMAN_OFFLINE", *filter(FOREIGN_VARIABLE.fullmatch, os.environ)}
        variables = {"DOCKER_CONFIG": str(self.docker_config.parent), **(env or {})}
        return [
            "nsenter",
            f"--target={pid}",
            "--net",
            "--mount",
            "env",
            f"--chdir={cwd or Path.cwd()}",
            *(f"--unset={name}" for name in sorted(unset)),
            *(f"{name}={value}" for name, value in variables.items()),
            *map(str, argv),
        ]

    def run(
        self,
        *argv: str | Path,
        env: Mapping[str, str] | None = None,
        cwd: Path | None = None,
        check: bool = True,
        **options: Any,
    ) -> subprocess.CompletedProcess[str]:
        """Run a program on the workstation and capture its output. `options` are those of `subprocess.run`."""
        result = subprocess.run(
            self.command(argv, env=env, cwd=cwd), capture_output=True, text=True, check=False, **options
        )
        if check and result.returncode:
            raise AssertionError(f"{argv} exited with code {result.returncode}:\n{result.stdout}{result.stderr}")
        return result

    def reboot(self) -> None:
        """Give the workstation an empty /run, which drops its named network namespaces. No process is ended."""
        self.run("sh", "-ec", f"umount -n --lazy /run\n{FRESH_RUN}", cwd=Path("/"))

    def requests(self, service: str = "") -> list[Request]:
        """The requests received so far, by all services or by one: dns, web, registry, token, cdn or proxy."""
        return [request for request in self._log.read() if service in ("", request.service)]

    def forget_requests(self) -> None:
        self._log.clear()

    def limit_pulls(self, remaining: int) -> None:
        """Let Docker Hub answer this many more GETs of manifests, and then 429."""
        partial = self.directory / f"{RATE_LIMIT_FILE}.partial"
        partial.write_text(str(remaining))
        partial.replace(self.directory / RATE_LIMIT_FILE)

    def docker_login(self, server: str = "https://index.docker.io/v1/", password: str = names.PASSWORD) -> None:
        """Store a login in the workstation's $DOCKER_CONFIG, as `docker login` does."""
        logins = json.loads(self.docker_config.read_text())["auths"]
        logins[server] = {"auth": base64.b64encode(f"{names.USERNAME}:{password}".encode()).decode()}
        self.docker_config.write_text(json.dumps({"auths": logins}))

    def publish(self, host: str, files: Path) -> None:
        """Serve a directory as the web site of one of the world's names."""
        (self.directory / "sites").mkdir(exist_ok=True)
        (self.directory / "sites" / host).unlink(missing_ok=True)
        (self.directory / "sites" / host).symlink_to(files.resolve())

    def _write_certificates(self) -> None:
        from steersman.clock import SystemClock
        from steersman_control.ca.certificates import CertificateAuthority

        authority, _ = CertificateAuthority.create(SystemClock(), "Test World CA")
        server = authority.issue_member("world", [*names.ADDRESSES, names.ACME, names.VPN_HOST, names.PROXIED_REGISTRY])
        self.ca_file.write_bytes(authority.certificate_pem)
        (self.directory / "server.pem").write_bytes(server.certificate + server.key)

    def _start(self, side: str, namespaces: list[str], setup: str, *, detached: bool) -> None:
        servers = [sys.executable, "-m", "tests.world.servers", side, str(self.directory)]
        log = self.directory / f"{side}.log"
        with log.open("w") as errors:
            process = subprocess.Popen(
                [
                    "unshare",
                    *namespaces,
                    "sh",
                    "-ec",
                    f'{setup}\nexec "$@"',
                    "sh",
                    *servers,
                    *(["--detached"] * detached),
                ],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
                cwd=ROOT,
                env={**os.environ, "WORLD": str(self.directory), "WORKSTATION": str(self.pid())},
                start_new_session=True,
            )
        self._children.enter_context(process)
        self._children.callback(process.kill)
        (self.directory / f"{side}.pid").write_text(str(process.pid))
        assert process.stdout is not None
        if process.stdout.readline() != b"ready\n":
            raise RuntimeError(f"the world's {side} did not start: {log.read_text()}")
