"""The process of a test cluster, and `steer test-cluster`: nothing is left when their parent ends."""

import os
import signal
import socket
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from steersman import config
from steersman.testing import local_cluster
from tests.support.patience import wait_until

STEER = (sys.executable, "-m", "steersman_cli")
# The forked child keeps the pipe to the cluster open, as the workers of `multiprocessing` do.
PARENT = """
import os, sys
from steersman.testing import local_cluster

with local_cluster() as cluster:
    if os.fork():
        print(cluster.kubeconfig, flush=True)
    sys.stdin.read()
    os._exit(0)
"""
SHELL = ("sh", "-c", '"$@" & wait', "sh")


def is_listening(server: str) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", urlsplit(server).port)) == 0


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "parent", [(sys.executable, "-c", PARENT), (*SHELL, *STEER, "test-cluster")], ids=["fork", "steer"]
)
def test_a_cluster_and_its_directory_go_when_the_parent_is_killed(parent: tuple[str, ...]):
    with subprocess.Popen(parent, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        kubeconfig = Path(process.stdout.readline().strip())
        server = config.load(kubeconfig).server

        process.kill()

        wait_until(lambda: not kubeconfig.parent.exists() and not is_listening(server), "the end of the cluster")


@pytest.mark.release
def test_a_command_gets_the_cluster_and_an_interrupt_and_leaves_no_file(tmp_path: Path):
    script = 'trap "exit 7" INT; "$@" get namespace default -o name; while sleep 0.1; do :; done'
    environment = os.environ | {"HOME": str(tmp_path), "TMPDIR": str(tmp_path), "KUBECONFIG": str(tmp_path / "mine")}
    command = [*STEER, "test-cluster", "--", "sh", "-c", script, "sh", *STEER]

    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True, start_new_session=True) as steer:
        answer = steer.stdout.readline()
        steer.send_signal(signal.SIGINT)

    assert (answer, steer.returncode, list(tmp_path.iterdir())) == ("namespace/default\n", 7, [])


def test_a_failed_start_shows_the_log(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    (tmp_path / "uvloop.py").write_text("raise ImportError('a broken installation')")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))

    with pytest.raises(RuntimeError, match=r"(?s)failed to start.*a broken installation"), local_cluster():
        pass
