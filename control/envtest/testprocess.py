"""The test's process, which starts envtest's programs: reports to its user, and cleanup after it is killed."""

from __future__ import annotations

import os
import signal
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

CHECK_PERIOD_S: Final = 0.25  # between checks that the test is still running
TEMPORARY_PREFIX: Final = "k8s_test_framework_"  # of the directories that envtest creates, and deletes in Stop()


class Parent:
    """The process that has started this one."""

    def __init__(self, pid: int) -> None:
        self._pid = pid

    @property
    def is_running(self) -> bool:
        return os.getppid() == self._pid

    def tell(self, message: str) -> None:
        """Print a message. envtest discards our output by default, so it then goes where the user looks."""
        line = f"steer envtest: {message}\n"
        sys.stderr.write(line)
        sys.stderr.flush()
        if not os.path.samestat(os.fstat(sys.stderr.fileno()), Path(os.devnull).stat()):
            return
        signal.signal(signal.SIGTTOU, signal.SIG_IGN)  # envtest has put us in a background process group
        for path in self._outputs():
            with suppress(OSError):
                descriptor = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_NONBLOCK | os.O_NOCTTY)
                with os.fdopen(descriptor, "w") as output:
                    output.write(line)
                return

    def _outputs(self) -> list[str]:
        """Return the paths that may reach the user, best first. `go test` hides the output of a test that passes."""
        outputs = ["/dev/tty"]
        with suppress(OSError):
            runner = Path(f"/proc/{self._pid}/stat").read_bytes().rpartition(b")")[2].split()[1].decode()
            output = Path(f"/proc/{runner}/fd/2")
            # In a regular file, go would overwrite our line.
            if Path(f"/proc/{runner}/comm").read_bytes() == b"go\n" and output.is_fifo():
                outputs.append(str(output))
        return [*outputs, f"/proc/{self._pid}/fd/2"]


def delete_temporary(*directories: Path) -> None:
    """Delete those directories that envtest would have deleted, had the test not been killed."""
    import shutil  # noqa: PLC0415 - etcd must start within envtest's first poll

    for directory in directories:
        if directory.name.startswith(TEMPORARY_PREFIX):
            shutil.rmtree(directory, ignore_errors=True)
