"""Starts the Envoy process. Envoy outlives the agent, and the next agent adopts it.

<data>/envoy/bootstrap.json    the bootstrap configuration, with the path of the agent's socket
<data>/envoy/pid               the process ID of the current Envoy; during a replacement there are others
<data>/envoy/access.log        a line for each request; when it is full it becomes access.log.1
<data>/envoy/envoy.log         its own log; when it is full it is copied to envoy.log.1 and truncated
<data>/envoy/run/              the only directory that it may write to
"""

from __future__ import annotations

import hashlib
import json
import logging
import os
import shutil
import threading
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

from steersman._children import module_command
from steersman._files import write_atomically
from steersman.clock import SystemEntropy
from steersman_node.envoy import instance, sandbox
from steersman_node.envoy.instance import Envoy
from steersman_node.envoy.program import sha256_of
from steersman_node.host.isolation import in_thread

log = logging.getLogger(__name__)

DRAIN_S: Final = 60  # how long connections of a changed filter chain may continue
WORKERS_MAX: Final = 16
MAX_ACCESS_LOG_BYTES: Final = 64 << 20  # the size at which access.log is rotated
MAX_LOG_BYTES: Final = 16 << 20  # the size at which envoy.log is rotated
FLAGS: Final = (
    "--disable-hot-restart",
    "--log-level",
    "warning",
    "--drain-time-s",
    str(DRAIN_S),
    "--drain-strategy",
    "immediate",
)
# Envoy's default of 100 instructions rejects ordinary regular expressions. The control plane limits their size.
RUNTIME: Final = {"re2.max_program_size.error_level": 100_000}


def bootstrap(folder: Path, node: str) -> dict[str, Any]:
    """The bootstrap configuration that all Envoys of a node share. They get everything else by xDS."""
    source = {"ads": {}, "resource_api_version": "V3"}
    http2 = {
        "@type": "type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions",
        "explicit_http_config": {"http2_protocol_options": {}},
    }
    endpoint = {"endpoint": {"address": {"pipe": {"path": str(folder / "agent.sock")}}}}
    agent = {
        "name": "agent",
        "type": "STATIC",
        "connect_timeout": "1s",
        "typed_extension_protocol_options": {"envoy.extensions.upstreams.http.v3.HttpProtocolOptions": http2},
        "load_assignment": {"cluster_name": "agent", "endpoints": [{"lb_endpoints": [endpoint]}]},
    }
    return {
        "node": {"id": node, "cluster": "steersman"},
        "dynamic_resources": {
            "ads_config": {"api_type": "DELTA_GRPC", "transport_api_version": "V3"},
            "cds_config": source,
            "lds_config": source,
        },
        "layered_runtime": {"layers": [{"name": "steersman", "static_layer": RUNTIME}]},
        "static_resources": {"clusters": [agent]},
    }


def own_settings(folder: Path, name: str, fingerprint: str) -> dict[str, Any]:
    """The rest of one Envoy's bootstrap configuration, which is on its command line."""
    retries = {"retry_back_off": {"base_interval": "0.1s", "max_interval": "2s"}}
    agent = {
        "envoy_grpc": {"cluster_name": "agent", "retry_policy": retries},
        "initial_metadata": [{"key": instance.NAME_HEADER, "value": name}],
    }
    return {
        "node": {"metadata": {"name": name, "fingerprint": fingerprint}},
        "admin": {"address": {"pipe": {"path": str(instance.admin_socket(folder, name)), "mode": 0o600}}},
        "dynamic_resources": {"ads_config": {"grpc_services": [agent]}},
    }


class EnvoyProcess:
    """The node's current Envoy, whichever agent started it. `pod_namespaces` is where pods' namespaces are mounted."""

    def __init__(self, folder: Path, node: str, pod_namespaces: Path | None = None) -> None:
        self._pod_namespaces = pod_namespaces
        self.folder = folder
        self._node = node
        self._pid_file = folder / "pid"
        self._starting = threading.Lock()  # a start continues in its thread after its caller is cancelled
        self._current: Envoy | None = None
        with suppress(OSError, ValueError):
            self._current = instance.identify(folder, int(self._pid_file.read_text()))

    @property
    def current(self) -> Envoy | None:
        """The Envoy that takes new connections, or None if it does not run."""
        return self._current if self._current is not None and self._current.is_running else None

    @property
    def pid(self) -> int:
        """The pid of the current Envoy; 0 if there is none."""
        current = self.current
        return current.pid if current is not None else 0

    def is_current(self, name: str) -> bool:
        return self._current is not None and self._current.name == name

    def others(self) -> set[Envoy]:
        """Return the Envoys that run besides the current one. Blocks."""
        with self._starting:
            return {envoy for envoy in instance.find_all(self.folder) if envoy != self._current}

    def fingerprint(self, program: Path) -> str:
        """Identify what a running Envoy cannot change. The program's path differs between releases, so it is left out.

        This reads the whole program. Raises OSError.
        """
        parts = (
            sha256_of(program),
            sha256_of(Path(sandbox.__file__)),
            str(self._pod_namespaces),
            FLAGS,
            bootstrap(self.folder, self._node),
            own_settings(self.folder, "", ""),
        )
        return hashlib.sha256(json.dumps(parts).encode()).hexdigest()[:16]

    def _prepare_folder(self) -> None:
        """Give Envoy's user access to the sockets and the namespace links. Only root can read the keys."""
        for directory in (self.folder, self.folder / "namespaces", self.folder / "run"):
            directory.mkdir(exist_ok=True)
            directory.chmod(0o711)
        sandbox.grant(self.folder / "run")
        instance.remove_dead_sockets(self.folder)
        write_atomically(self.folder / "bootstrap.json", json.dumps(bootstrap(self.folder, self._node)), 0o644)
        self._create_access_log()

    def _create_access_log(self) -> None:
        (self.folder / "access.log").touch(0o640)
        sandbox.grant(self.folder / "access.log")

    def start(self, program: Path, fingerprint: str) -> None:
        """Start Envoy, as the current one, unless one runs. Blocks. Raises OSError."""
        with self._starting:
            if self.current is None:
                self.make_current(self.launch(program, fingerprint))

    def launch(self, program: Path, fingerprint: str, predecessor: Envoy | None = None) -> Envoy:
        """Start an Envoy, which shares its ports with `predecessor`. Raises OSError."""
        self._prepare_folder()
        name = SystemEntropy().suffix()  # short, because a socket's path is limited to 108 bytes
        workers = min(WORKERS_MAX, len(os.sched_getaffinity(0)))
        command = [str(program), "-c", str(self.folder / "bootstrap.json"), *FLAGS, "--concurrency", str(workers)]
        command += [instance.OWN_SETTINGS, json.dumps(own_settings(self.folder, name, fingerprint))]
        if os.geteuid() == 0:
            root_pid = str(predecessor.pid) if predecessor is not None and predecessor.runs_as_root else ""
            command = module_command(
                "steersman_node.envoy.sandbox", str(self.folder), str(self._pod_namespaces or ""), root_pid, *command
            )
        null = os.POSIX_SPAWN_OPEN, 0, "/dev/null", os.O_RDONLY, 0
        # The child must not open the log, because posix_spawn holds the GIL until the child has called exec.
        with (self.folder / "envoy.log").open("ab") as output:
            actions = [(os.POSIX_SPAWN_DUP2, output.fileno(), 1), (os.POSIX_SPAWN_DUP2, 1, 2), null]
            try:
                pid = os.posix_spawn(command[0], command, os.environ, file_actions=actions, setsid=True)
            except NotImplementedError:  # conda's Python lacks setsid; a process group also avoids the agent's Ctrl-C
                pid = os.posix_spawn(command[0], command, os.environ, file_actions=actions, setpgroup=0)
        log.info("started Envoy (pid %d)", pid)
        return Envoy(self.folder, pid, name, fingerprint)

    def make_current(self, envoy: Envoy) -> None:
        """Record the current Envoy for the next agent. Raises OSError."""
        write_atomically(self._pid_file, str(envoy.pid))
        self._current = envoy

    async def stop(self) -> None:
        """Stop all Envoys, and wait until their ports are free."""
        others = await in_thread(self.others)
        for envoy in filter(None, (self.current, *others)):
            log.info("stopping Envoy (pid %d): there are no Ingresses or Gateways", envoy.pid)
            await envoy.stop()
        if self._current is not None and self.current is None:
            self._current = None
            await in_thread(partial(self._pid_file.unlink, missing_ok=True))

    async def ask(self, path: str, *, method: str = "GET") -> bytes:
        """Return a page of the current Envoy's admin interface. Raises OSError."""
        return await self._require_current().ask(path, method=method)

    async def listeners(self) -> set[str]:
        """Return the names of the current Envoy's listeners. Raises OSError."""
        return await self._require_current().listeners()

    async def allocated_memory(self) -> int:
        """Return the bytes that the current Envoy has allocated. Raises OSError."""
        return int(json.loads(await self.ask("/memory")).get("allocated", 0))

    def _require_current(self) -> Envoy:
        if self._current is None:
            raise OSError("Envoy is not running")
        return self._current

    async def rotate_log(self) -> None:
        """Rotate the logs that are full."""
        with suppress(OSError):
            if await in_thread(self._rotate_files):
                await self.ask("/reopen_logs", method="POST")

    def _rotate_files(self) -> bool:
        """Return whether Envoy must reopen its access log. Raises OSError."""
        own_log = self.folder / "envoy.log"
        with suppress(OSError):
            if own_log.stat().st_size > MAX_LOG_BYTES:  # Envoy cannot reopen its standard output
                shutil.copy(own_log, self.folder / "envoy.log.1")
                os.truncate(own_log, 0)
        current = self.folder / "access.log"
        if current.stat().st_size <= MAX_ACCESS_LOG_BYTES:
            return False
        current.replace(self.folder / "access.log.1")
        self._create_access_log()
        return True
