"""The flags that connect the API server to an OIDC issuer and to an aggregated API server."""

import json
import ssl
import threading
import time
from base64 import b64encode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa

from steersman.clock import SystemClock
from steersman_control.ca import files
from steersman_control.ca.service_account_keys import ServiceAccountKeys
from tests.support.envtest import ControlPlane, create
from tests.support.patience import wait_until

pytestmark = pytest.mark.release

KEYS = ServiceAccountKeys(rsa.generate_private_key(65537, 2048))


class Handler(BaseHTTPRequestHandler):
    """Serves an issuer's documents. On other paths, it tells who has asked."""

    def do_GET(self):
        url = f"https://127.0.0.1:{self.server.server_port}"
        documents = {
            "/.well-known/openid-configuration": {"issuer": url, "jwks_uri": f"{url}/keys"},
            "/keys": KEYS.jwks(),
        }
        caller = {"user": self.headers["X-Remote-User"], "certificate": self.connection.getpeercert()}
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(documents.get(self.path, caller)).encode())


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    directory = tmp_path_factory.mktemp("pki")
    files.create_ca(directory, SystemClock())
    files.create_member(directory / "server", directory, "server", ["127.0.0.1", "far.default.svc"], SystemClock())
    files.create_member(directory / "proxy", directory, "proxy", ["proxy"], SystemClock())
    return directory


@pytest.fixture(scope="module")
def port(pki):
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=pki / "ca.crt")
    tls.verify_mode = ssl.CERT_OPTIONAL
    tls.load_cert_chain(pki / "server/member.crt", pki / "server/member.key")
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever).start()
        yield server.server_port
        server.shutdown()


@pytest.fixture(scope="module")
def plane(assets, tmp_path_factory, pki, port):
    flags = {
        "oidc-ca-file": str(pki / "ca.crt"),
        "oidc-client-id": "tests",
        "oidc-groups-claim": "teams",
        "oidc-groups-prefix": "team:",
        "oidc-issuer-url": f"https://127.0.0.1:{port}",
        "oidc-required-claim": "unit=ou=a,dc=b",
        "oidc-username-claim": "name",
        "oidc-username-prefix": "oidc:",
        "proxy-client-cert-file": str(pki / "proxy/member.crt"),
        "proxy-client-key-file": str(pki / "proxy/member.key"),
        "requestheader-client-ca-file": str(pki / "ca.crt"),
        "requestheader-username-headers": "X-Remote-User",
    }
    plane = ControlPlane(assets, tmp_path_factory.mktemp("plane"), flags)
    with plane.running():
        yield plane


def review(plane, port, unit):
    claims = {"iss": f"https://127.0.0.1:{port}", "aud": "tests", "exp": int(time.time()) + 3600}
    token = KEYS.sign(claims | {"name": "jane", "teams": ["dev"], "unit": unit})
    with plane.client() as client:
        path = "/apis/authentication.k8s.io/v1/selfsubjectreviews"
        return client.post(path, json={}, headers={"Authorization": f"Bearer {token}"})


def test_oidc_token_authenticates(plane, port):
    user = review(plane, port, "ou=a,dc=b").raise_for_status().json()["status"]["userInfo"]
    assert user["username"] == "oidc:jane"
    assert "team:dev" in user["groups"]


def test_oidc_token_needs_the_required_claim(plane, port):
    assert review(plane, port, "ou=a").status_code == 401


def test_aggregated_server_gets_the_proxy_certificate(plane, pki, port):
    spec = {
        "group": "far.example.com",
        "version": "v1",
        "groupPriorityMinimum": 100,
        "versionPriority": 100,
        "caBundle": b64encode((pki / "ca.crt").read_bytes()).decode(),
        "service": {"namespace": "default", "name": "far", "port": port},
    }
    path = "/apis/far.example.com/v1/things"
    with plane.admin() as admin:
        external = {"type": "ExternalName", "externalName": "localhost"}
        create(admin, "/api/v1/namespaces/default/services", "far", spec=external)
        create(admin, "/apis/apiregistration.k8s.io/v1/apiservices", "v1.far.example.com", spec=spec)
        wait_until(lambda: admin.get(path).status_code == 200)
        caller = admin.get(path).json()
    assert caller["user"] == "admin"
    assert ["DNS", "proxy"] in caller["certificate"]["subjectAltName"]


def test_request_header_flags_are_published(plane, pki):
    path = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication"
    with plane.admin() as admin:
        wait_until(lambda: admin.get(path).status_code == 200)
        data = admin.get(path).json()["data"]
    assert data["requestheader-client-ca-file"] == (pki / "ca.crt").read_text()
    assert data["requestheader-username-headers"] == '["X-Remote-User"]'
