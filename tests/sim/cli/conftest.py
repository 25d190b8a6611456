"""Runs `steer` in the test's process, against a simulated cluster."""

import itertools
import shlex

import pytest

from steersman.client import AsyncClient
from steersman.testing import simulated_cluster
from steersman_cli import main
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import Project
from steersman_cli.framework.session import FIELD_MANAGER, Session

NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def cluster():
    with simulated_cluster() as cluster:
        yield cluster


@pytest.fixture
def namespace(cluster):
    name = f"test-{next(NUMBERS)}"
    cluster.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
    return name


@pytest.fixture
def steer(cluster, namespace, monkeypatch, capsys, tmp_path):
    """Run a command line whose context has the test's namespace, check its exit code, and return all its output."""

    def connect(session):
        session.namespace = session.namespace or namespace
        transport = cluster.async_client.transport
        return AsyncClient(transport, namespace=session.namespace, field_manager=FIELD_MANAGER, lossless=False)

    def run(line, code=0):
        actual = main.run(shlex.split(line))
        output = "".join(capsys.readouterr())
        assert actual == code, output
        return output

    monkeypatch.setattr(Session, "connect", connect)
    monkeypatch.setattr(Session, "connect_for_reading", connect)
    monkeypatch.setenv("STEERSMAN_CONFIG", str(tmp_path / "config.yaml"))
    monkeypatch.chdir(tmp_path)
    return run


@pytest.fixture
def start(cluster, namespace):
    """Create the services of a project that is named after the test's namespace, or `name`."""

    def start(name=namespace, **services):
        project = Project(name, {"name": name, "services": services}, ())
        documents = convert(project, local=False, namespace=namespace).documents
        cluster.client.apply([each for each in documents if each["kind"] != "Namespace"], check=True)
        cluster.settle()

    return start


@pytest.fixture
def compose(steer, namespace):
    return lambda line, code=0: steer(f"compose -p {namespace} {line}", code)
