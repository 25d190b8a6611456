import os
import socket

import pytest

from steersman_common.images import client
from tests.integration.registries import Certificates, MockRegistry


@pytest.fixture(autouse=True)
def _no_outside(monkeypatch):
    """Short waits, no inherited proxy, and a resolver that knows only `registry.test`."""
    monkeypatch.setattr(client, "BACKOFF_S", (0.001,) * len(client.BACKOFF_S))
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    resolve = socket.getaddrinfo

    def resolve_locally(host, *arguments, **options):
        if host not in ("127.0.0.1", "registry.test"):
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return resolve("127.0.0.1", *arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", resolve_locally)


@pytest.fixture
def mock():
    with MockRegistry() as registry:
        yield registry


@pytest.fixture
def other():
    with MockRegistry() as registry:
        yield registry


@pytest.fixture(scope="session")
def certificates(tmp_path_factory):
    return Certificates(tmp_path_factory.mktemp("certificates"))
