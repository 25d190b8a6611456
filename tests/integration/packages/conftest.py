"""Runs `steer package` in this process."""

import functools
import json
import os
import threading
from contextlib import contextmanager
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import NamedTuple

import pytest
import yaml

from steersman_cli.main import run
from steersman_cli.packages import program

SAMPLE = Path(__file__).parent / "charts/sample"


class Result(NamedTuple):
    exit_code: int
    stdout: str
    stderr: str

    @property
    def json(self):
        assert self.exit_code == 0, self.stderr
        return json.loads(self.stdout)


@pytest.fixture(autouse=True)
def private_settings(tmp_path, monkeypatch):
    for variable in os.environ:
        if variable.startswith("HELM_"):
            monkeypatch.delenv(variable)
    for variable in ("XDG_CONFIG_HOME", "XDG_CACHE_HOME", "XDG_DATA_HOME", "STEERSMAN_CONFIG", "KUBECONFIG"):
        monkeypatch.setenv(variable, str(tmp_path / variable))
    monkeypatch.chdir(tmp_path)


@pytest.fixture(scope="session")
def helm_path():
    return program.find() or pytest.fail("Helm 4 is not installed: run scripts/setup")


@pytest.fixture
def package(helm_path, monkeypatch, capfd):
    monkeypatch.setattr(program, "find", lambda: helm_path)

    def run_package(*words):
        capfd.readouterr()
        return Result(run(["package", *map(str, words)]), *capfd.readouterr())

    return run_package


def recorded(name):
    """Return the commands of a file in outputs/, each with what it prints."""
    return yaml.safe_load((Path(__file__).parent / "outputs" / name).read_text(encoding="utf-8"))


@contextmanager
def serve(directory, handler=SimpleHTTPRequestHandler):
    with ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(handler, directory=directory)) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
