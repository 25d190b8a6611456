"""Runs code in network and PID namespaces of its own. No packet leaves them, and the servers end with the code."""

from __future__ import annotations

import os
import pickle
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

from tests.check.machine import ENDS_WITH_PARENT, ROOT

INSIDE = "STEERSMAN_TEST_CLOSED_NETWORK"
T = TypeVar("T")


def enter_closed_network() -> None:
    """Start this program again in new namespaces, unless it is in them."""
    if os.environ.pop(INSIDE, None):
        return
    command = [*_python(), *sys.orig_argv[1:]]
    sys.exit(subprocess.call(command, env=os.environ | {INSIDE: "1"}))  # not exec: unshare ignores SIGTERM


def call_in_closed_network(function: Callable[..., T], *arguments: Any, addresses: Sequence[str] = ()) -> T:
    """Call a function in a new Python process, and return its result. Loopback also gets these addresses.

    pytest's own process cannot move: its threads and its fork server would stay in the old network.
    """
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory, "call")
        file.write_bytes(pickle.dumps(partial(function, *arguments)))
        code = subprocess.call([*_python(addresses), "-u", "-m", __name__, file], cwd=ROOT)
        assert code == 0, f"{function.__module__}.{function.__name__} broke off with code {code}: see its output"
        return pickle.loads(file.read_bytes())


def _python(addresses: Sequence[str] = ()) -> list[str]:
    user = [] if os.geteuid() == 0 else ["--map-root-user"]
    unshare = ["unshare", *user, "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    set_up = " && ".join(["ip link set lo up", *(f"ip address add {address} dev lo" for address in addresses)])
    init = ["bash", "-c", f'{set_up} && "$@"; exit $?', "bash"]  # bash stays PID 1, and reaps orphans
    return [*ENDS_WITH_PARENT, *unshare, *init, sys.executable]


if __name__ == "__main__":
    call_file = Path(sys.argv[1])
    call = pickle.loads(call_file.read_bytes())
    call_file.write_bytes(pickle.dumps(call()))
