"""Runs `helm` with steer's cluster, user and namespace.

Helm inherits standard input and all other open files, so `-f -` and `-f <(command)` work. Credentials never appear on its
command line unless the user typed them there.

HELM_NAMESPACE and HELM_KUBE… apply with a warning, unless a flag overrides them. HELM_KUBETOKEN replaces a client
certificate. HELM_KUBEINSECURE_SKIP_TLS_VERIFY is refused.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from steersman._files import memfd_create
from steersman_cli.packages.charts import ChartError

NO_CLUSTER: Final = "current-context: no cluster is configured for steer"  # an empty file would select Helm's defaults
STOP_SIGNALS: Final = [getattr(signal, name) for name in ("SIGINT", "SIGTERM", "SIGHUP") if hasattr(signal, name)]


class HelmExitError(ChartError):
    """Helm has failed, and has already printed why."""

    def __init__(self, code: int) -> None:
        super().__init__(f"helm exited with code {code}")
        self.code = code if code > 0 else 128 - code  # a signal, as shells report it


@dataclass(frozen=True, slots=True)
class HelmProcess:
    """The program and its configuration.

    Attributes:
        kubeconfig: the file's content. It is empty for commands that need no cluster.
        repositories: the content of a repositories.yaml that replaces the user's.
        indexes: the contents of index files that replace Helm's cache, by repository.
    """

    program: Path
    namespace: str
    kubeconfig: str = field(default="", repr=False)
    repositories: str | None = field(default=None, repr=False)
    indexes: dict[str, str] = field(default_factory=dict)

    def run(self, *words: str, capture: bool = False, check: bool = True) -> subprocess.CompletedProcess[bytes]:
        """Run a command that prints its own errors. Raises HelmExitError."""
        with (
            self._started(words, stdout=subprocess.PIPE if capture else None) as helm,
            _forward_signals(helm) as received,
        ):
            output, _ = helm.communicate()
        if helm.returncode < 0 and -helm.returncode != getattr(signal, "SIGPIPE", None):
            print(f"error: helm {words[0]} was stopped by signal {-helm.returncode}", file=sys.stderr)
        if received or helm.returncode < 0 or (check and helm.returncode):
            sys.stderr.write((output or b"").decode(errors="replace"))  # such as the logs of a failed test
            raise HelmExitError(helm.returncode or -received[0])
        return subprocess.CompletedProcess(words, helm.returncode, output)

    def query(self, *words: str) -> str:
        """Return the output of a command that changes no release. Works in any thread. Raises ChartError."""
        with self._started(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as helm:
            output, errors = (stream.decode(errors="replace") for stream in helm.communicate())
        if helm.returncode:
            message = (output + errors).strip().removeprefix("Error: ")
            raise ChartError(message or f"helm {words[0]} exited with code {helm.returncode}")
        sys.stderr.write(errors)
        return output

    @contextmanager
    def _started(
        self, words: Sequence[str], stdin: int | None = None, stdout: int | None = None, stderr: int | None = None
    ) -> Iterator[subprocess.Popen[bytes]]:
        # HELM_KUBECONTEXT, HELM_KUBEAPISERVER and the like are already part of the kubeconfig.
        environment = {name: value for name, value in os.environ.items() if not name.startswith("HELM_KUBE")}
        with ExitStack() as files:
            # Flags survive a wrapper that resets the environment. An unreadable --kubeconfig is also an error, while
            # with an unreadable $KUBECONFIG, Helm would try localhost:8080 or the cluster that it runs in.
            kubeconfig = files.enter_context(private_file(self.kubeconfig or NO_CLUSTER))
            words = [f"--kubeconfig={kubeconfig}", f"--namespace={self.namespace}", *words]
            environment |= {"KUBECONFIG": kubeconfig, "HELM_NAMESPACE": self.namespace}  # for plug-ins
            if self.repositories is not None:
                environment["HELM_REPOSITORY_CONFIG"] = files.enter_context(private_file(self.repositories))
            if self.indexes:
                cache = environment["HELM_REPOSITORY_CACHE"] = files.enter_context(tempfile.TemporaryDirectory())
                for name, index in self.indexes.items():
                    Path(cache, f"{name}-index.yaml").write_text(index, encoding="utf-8")
            program = self.program
            if program.name != "helm" and sys.platform != "win32":
                # Helm's file name is its field manager. As `helm4`, it would conflict with the fields of `helm`.
                program = Path(files.enter_context(tempfile.TemporaryDirectory()), "helm")
                program.symlink_to(self.program)
            sys.stdout.flush()
            with subprocess.Popen(
                [program, *words],
                env=environment,
                stdin=stdin,
                stdout=stdout,
                stderr=stderr,
                close_fds=sys.platform == "win32",
            ) as helm:
                yield helm


@contextmanager
def private_file(content: str) -> Iterator[str]:
    """Yield a path for child processes. On Linux the file is in memory, so even SIGKILL leaves no credentials behind."""
    if sys.platform == "linux":
        with os.fdopen(memfd_create("helm"), "wb", buffering=0) as file:
            # Resolve "self" to our PID, because a Helm plug-in may close its inherited files.
            path = Path("/proc/self/fd").resolve() / str(file.fileno())
            path.chmod(0o600)
            file.write(content.encode())
            yield str(path)
    else:
        with tempfile.TemporaryDirectory(prefix="steer-package-") as directory:  # only its owner can enter it
            path = Path(directory, "config")
            path.touch(0o600)
            path.write_bytes(content.encode())
            yield str(path)


@contextmanager
def _forward_signals(child: subprocess.Popen[bytes]) -> Iterator[list[int]]:
    """Forward stop signals to Helm during the block, and yield the list of signals received.

    Helm then marks the release as failed instead of leaving it pending.
    """
    received: list[int] = []

    def forward(number: int, _frame: object) -> None:
        received.append(number)
        if sys.platform != "win32":  # on Windows, the child gets Ctrl-C from the console, and terminate() would kill it
            child.terminate()

    # Signals that are ignored, as under nohup, stay ignored.
    numbers = [number for number in STOP_SIGNALS if signal.getsignal(number) is not signal.SIG_IGN]
    handlers = {number: signal.signal(number, forward) for number in numbers}
    try:
        yield received
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
