"""Runs code in network and PID namespaces of its own. No packet leaves them, and the servers end with the code."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Callable, Sequence
from typing import Any, TypeVar

from tests.check.machine import ENDS_WITH_PARENT
from tests.support.netns import call_in_process

INSIDE = "STEERSMAN_TEST_CLOSED_NETWORK"
T = TypeVar("T")


def enter_closed_network() -> None:
    """Start this program again in new namespaces, unless it is in them."""
    if os.environ.pop(INSIDE, None):
        return
    command = [*ENDS_WITH_PARENT, *_unshared(), sys.executable, *sys.orig_argv[1:]]
    sys.exit(subprocess.call(command, env=os.environ | {INSIDE: "1"}))  # not exec: unshare ignores SIGTERM


def call_in_closed_network(function: Callable[..., T], *arguments: Any, addresses: Sequence[str] = ()) -> T:
    """Call a function in a new Python process, and return its result. Loopback also gets these addresses."""
    return call_in_process(_unshared(addresses), function, *arguments)


def _unshared(addresses: Sequence[str] = ()) -> list[str]:
    user = [] if os.geteuid() == 0 else ["--map-root-user"]
    unshare = ["unshare", *user, "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    set_up = " && ".join(["ip link set lo up", *(f"ip address add {address} dev lo" for address in addresses)])
    init = ["bash", "-c", f'{set_up} && "$@"; exit $?', "bash"]  # bash stays PID 1, and reaps orphans
    return [*unshare, *init]
