"""A test's own permissions, paused controllers and forwarded Services."""

import base64
import json
import ssl
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from steersman import ApiError
from steersman.clock import SystemClock
from steersman.sync import Client
from steersman.types import Deployment, Pod
from steersman_control.ca.certificates import CertificateAuthority
from tests.support.patience import PATIENCE_S
from tests.support.testclusters import definition, named

RBAC = "rbac.authorization.k8s.io/v1"
POD = {"containers": [{"name": "web", "image": "web"}]}


def deployment(name):
    template = {"metadata": {"labels": {"app": name}}, "spec": POD}
    return named("Deployment", name, "apps/v1", spec={"selector": {"matchLabels": {"app": name}}, "template": template})


def let_other_controllers_work(cluster):
    """Wait for several rounds of controllers, in which a running one would have acted too."""
    spec = {"template": {"spec": POD | {"restartPolicy": "Never", "nodeName": "node-1"}}}
    cluster.client.create(named("Job", "witness", "batch/v1", spec=spec))
    cluster.client.wait("jobs", "witness", "Complete", timeout=PATIENCE_S)


def test_an_account_has_only_its_own_permissions(cluster, monkeypatch):
    monkeypatch.setenv("K8S_AUTH_CERT_FILE", "/home/me/admin.crt")
    cluster.client.create(named("ServiceAccount", "reader"), namespace="kube-public")
    account = cluster.service_account("reader", "kube-public")
    assert account.env["KUBECONFIG"] == str(account.kubeconfig)
    assert not account.env["K8S_AUTH_CERT_FILE"]
    with Client.connect(path=account.kubeconfig) as client:
        with pytest.raises(ApiError, match='"system:serviceaccount:kube-public:reader" cannot get'):
            client.get("serviceaccounts", "reader")
        role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"}
        subject = {"kind": "ServiceAccount", "name": "reader", "namespace": "kube-public"}
        cluster.client.create(named("ClusterRoleBinding", "reader", RBAC, roleRef=role, subjects=[subject]))
        assert client.get("serviceaccounts", "reader")["metadata"]["namespace"] == "kube-public"


def test_a_missing_account_is_an_error(cluster):
    with pytest.raises(ApiError, match='"typo" not found'):
        cluster.service_account("typo")


@pytest.mark.parametrize("ending", ["remove", "reset"])
def test_a_paused_controller_leaves_a_status_alone(cluster, ending):
    pause = cluster.pause_controller("deployment")
    cluster.client.create(deployment("web"))
    cluster.client.patch(Deployment, "web", {"status": {"replicas": 7}}, subresource="status")
    let_other_controllers_work(cluster)
    assert cluster.client.get(Deployment, "web").status.replicas == 7
    assert not cluster.client.list("replicasets", "default")

    if ending == "remove":
        pause.remove()
    else:
        cluster.reset()
        cluster.client.create(deployment("web"))
    cluster.client.wait_for_rollout(Deployment, "web", timeout=PATIENCE_S)


def test_a_reset_resumes_a_controller_although_no_object_changed(cluster):
    cluster.pause_controller("Deployment")
    cluster.reset()
    cluster.client.create(deployment("web"))
    cluster.client.wait_for_rollout(Deployment, "web", timeout=PATIENCE_S)


def test_the_scheduler_can_be_paused(cluster):
    with cluster.pause_controller("scheduler"):
        cluster.client.create(named("Pod", "web", spec=POD))
        let_other_controllers_work(cluster)
        assert not cluster.client.get(Pod, "web").spec.node_name
    cluster.client.wait(Pod, "web", "Ready", timeout=PATIENCE_S)


def test_an_unknown_controller_is_an_error_with_the_names(cluster):
    with pytest.raises(ApiError, match=r"no controller 'deploy'.*deployment, .*garbagecollector"):
        cluster.pause_controller("deploy")


def test_a_node_is_lost_at_once_after_a_reset(cluster):
    cluster.client.create(named("ConfigMap", "restarts-the-controllers"))
    cluster.reset()
    began = time.monotonic()
    cluster.lose_node("node-1")
    assert time.monotonic() - began < 4  # the lease, which a real node gets to find a new leader


class Reviews(BaseHTTPRequestHandler):
    """Refuses every admission, and marks what it converts."""

    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review.pop("request")
        answer = {"allowed": False, "status": {"message": "refused by the test"}}
        if review["kind"] == "ConversionReview":
            changes = {"apiVersion": request["desiredAPIVersion"], "converted": True}
            answer = {
                "result": {"status": "Success"},
                "convertedObjects": [old | changes for old in request["objects"]],
            }
        body = json.dumps(review | {"response": {"uid": request["uid"], **answer}}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture
def webhook(tmp_path):
    """Yield the port of a server, and a clientConfig for its Service."""
    authority, pair = CertificateAuthority.create(SystemClock(), "webhook-ca")
    issued = authority.issue_member("webhook", ["hooks.default.svc"])
    (tmp_path / "pair.pem").write_bytes(issued.certificate + issued.key)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "pair.pem")
    config = {
        "service": {"namespace": "default", "name": "hooks"},
        "caBundle": base64.b64encode(pair.certificate).decode(),
    }
    with ThreadingHTTPServer(("127.0.0.1", 0), Reviews) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server.server_port, config
        server.shutdown()


SERVICE = named("Service", "hooks", spec={"ports": [{"port": 443}]})


def register(cluster, config):
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"]}
    hook = {"name": "a.b.test", "clientConfig": config, "rules": [rule]}
    hook |= {"sideEffects": "None", "admissionReviewVersions": ["v1"]}
    cluster.client.create(SERVICE)
    cluster.client.create(
        named("ValidatingWebhookConfiguration", "check", "admissionregistration.k8s.io/v1", webhooks=[hook])
    )


@pytest.mark.parametrize("ending", ["remove", "reset"])
def test_an_admission_webhook_is_called_at_its_local_port(cluster, webhook, ending):
    port, config = webhook
    forward = cluster.forward_service("hooks", local_port=port)
    cluster.forward_service("hooks", local_port=port, service_port=8443)
    register(cluster, config)
    with pytest.raises(ApiError, match="refused by the test"):
        cluster.client.create(named("Secret", "a"))

    if ending == "remove":
        forward.remove()
    else:
        cluster.reset()
        register(cluster, config)
    with pytest.raises(ApiError, match="no endpoints available"):
        cluster.client.create(named("Secret", "a"))


def test_a_conversion_webhook_is_called_at_its_local_port(cluster, webhook):
    port, config = webhook
    cluster.client.create(SERVICE)
    cluster.forward_service("hooks", local_port=port, service_port=443)
    gadgets = definition("Gadget")
    versions = gadgets["spec"]["versions"]
    versions.append(versions[0] | {"name": "v2", "storage": False})
    conversion = {"clientConfig": config, "conversionReviewVersions": ["v1"]}
    gadgets["spec"]["conversion"] = {"strategy": "Webhook", "webhook": conversion}
    cluster.client.create(gadgets)
    cluster.client.wait("crd", "gadgets.example.com", "Established", timeout=PATIENCE_S)
    cluster.client.create(named("Gadget", "a", "example.com/v1"))
    assert cluster._rest.request("GET", "/apis/example.com/v2/namespaces/default/gadgets/a")["converted"]
