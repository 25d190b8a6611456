"""`steer image` uses HTTPS instead of gRPC, so it recognizes Kubernetes by its version."""

import json
import ssl
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from steersman.errors import ApiError
from steersman_common.clusterimages.cluster_registry import ClusterRegistry


@contextmanager
def registry_of(git_version, status):
    """A client of a server that refuses everything but /version, and that too if it has no version."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200 if git_version and self.path == "/version" else status)
            self.end_headers()
            self.wfile.write(json.dumps({"gitVersion": git_version}).encode())

        def log_message(self, *_arguments):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            with ClusterRegistry(f"http://127.0.0.1:{server.server_port}", ssl.create_default_context()) as registry:
                yield registry
        finally:
            server.shutdown()


@pytest.mark.parametrize(("status", "reason"), [(403, "Forbidden"), (404, "NotFound")])
@pytest.mark.parametrize(
    ("git_version", "is_other"), [("v1.34.1", True), ("v1.37.0+steersman.0.1.0", False), ("", False)]
)
def test_a_refusal_says_if_the_server_is_not_steersman(git_version, is_other, status, reason):
    with registry_of(git_version, status) as registry, pytest.raises(ApiError) as refusal:
        registry.list()

    assert refusal.value.reason == ("MethodNotAllowed" if is_other else reason)
    assert ("is Kubernetes v1.34.1, not Steersman" in refusal.value.message) == is_other
