"""A real member, asked by kubectl, by `steer` and over gRPC: who may, and what the audit log says of it."""

from __future__ import annotations

import json
import ssl
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from steersman import ApiError
from steersman.clock import SystemClock
from steersman.simulation import simulate
from steersman_control.ca import files
from tests.integration.api.conftest import ControlPlane
from tests.peers.kubectl.versions import newest, oldest_and_newest
from tests.support.copies import quick_steer
from tests.support.kubeconfig import write_kubeconfig
from tests.support.objects import pod
from tests.support.patience import PATIENCE_S, wait_until

POLICY = """
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- {level: None, nonResourceURLs: ["/readyz", "/healthz"]}
- {level: None, resources: [{group: authorization.k8s.io}]}
- {level: RequestResponse, resources: [{group: "", resources: [configmaps]}]}
- {level: RequestResponse}
"""


class Plane(ControlPlane):
    """One member that keeps an audit log, and the people of the tests."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder, 1)
        self.audit = folder / "audit.log"
        (folder / "policy.yaml").write_text(POLICY)
        member = self.members[0]
        plain = member.argv
        flags = ("--audit-log-path", str(self.audit), "--audit-policy-file", str(folder / "policy.yaml"))
        member.argv = lambda *more: plain(*flags, *more)  # type: ignore[method-assign]
        key = ec.generate_private_key(ec.SECP256R1())
        subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "n1")])
        request = x509.CertificateSigningRequestBuilder().subject_name(subject).sign(key, hashes.SHA256())
        pem = request.public_bytes(serialization.Encoding.PEM)
        (folder / "agent.crt").write_bytes(files.PkiFolder(folder / "ca").authority(SystemClock()).sign_node(pem, "n1"))
        private = serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        (folder / "agent.key").write_bytes(key.private_bytes(serialization.Encoding.PEM, *private))

    def kubectl(self, binary: Path, user: str, *words: str, given: str = "") -> subprocess.CompletedProcess[str]:
        config = self.folder / f"{user}.kubeconfig"
        write_kubeconfig(config, f"https://{self.members[0].rest}", self.folder, user)
        argv = [str(binary), "--kubeconfig", str(config), "--cache-dir", str(self.folder / "cache"), *words]
        return subprocess.run(argv, capture_output=True, text=True, input=given, timeout=PATIENCE_S, check=False)

    def steer(self, user: str, *words: str) -> subprocess.CompletedProcess[str]:
        path = self.folder / f"{user}.yaml"
        cluster = {
            "members": [self.members[0].grpc],
            "ca": "ca/ca.crt",
            "certificate": f"{user}.crt",
            "key": f"{user}.key",
        }
        path.write_text(yaml.safe_dump({"current": "t", "clusters": {"t": cluster}}))
        argv = [str(quick_steer()), "--config", str(path), *words]
        return subprocess.run(argv, capture_output=True, text=True, timeout=PATIENCE_S, check=False)

    def logged(self, **wanted: str) -> list[dict]:
        found = [json.loads(line) for line in self.audit.read_text().splitlines()]
        return [one for one in found if all(one.get(key) == value for key, value in wanted.items())]


@pytest.fixture(scope="module")
def plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Plane]:
    found = Plane(tmp_path_factory.mktemp("who-may"))
    try:
        found.start()
        yield found
    finally:
        found.stop()


@pytest.fixture(scope="module", params=[*oldest_and_newest()], ids=str)
def version(request) -> Path:
    return Path(request.param.path)


@pytest.mark.sample(1)
def test_kubectl_gives_rights_and_asks_for_them(plane, version, request):
    space = f"team-{request.node.callspec.id.replace('.', '-')}"

    def kubectl(user: str, *words: str, given: str = "") -> tuple[int, str]:
        done = plane.kubectl(version, user, *words, given=given)
        return done.returncode, done.stdout + done.stderr

    assert kubectl("admin", "create", "namespace", space)[0] == 0
    assert kubectl("alice", "auth", "can-i", "list", "pods", "-n", space) == (1, "no\n")
    assert kubectl("alice", "get", "pods", "-n", space) == (
        1,
        (
            'Error from server (Forbidden): pods is forbidden: User "alice" cannot list resource "pods" in API group "" in the '
            f'namespace "{space}"\n'
        ),
    )
    binding = ("create", "rolebinding", "devs", "--clusterrole=admin", "--group=dev", "-n", space)
    assert kubectl("admin", *binding) == (0, "rolebinding.rbac.authorization.k8s.io/devs created\n")
    assert kubectl("alice", "auth", "can-i", "list", "pods", "-n", space) == (0, "yes\n")
    assert "deployments.apps/scale" in kubectl("alice", "auth", "can-i", "--list", "-n", space)[1]
    assert kubectl("alice", "auth", "can-i", "get", "/metrics") == (1, "no\n")
    assert kubectl("alice", "create", "role", "reader", "--verb=get", "--resource=secrets", "-n", space)[0] == 0
    code, output = kubectl("alice", "create", "role", "more", "--verb=get", "--resource=nodes", "-n", space)
    assert code == 1
    assert (
        'is attempting to grant RBAC permissions not currently held:\n{APIGroups:[""], Resources:["nodes"], Verbs:["get"]}'
        in output
    )
    manifest = json.dumps(
        {
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": "Role",
            "metadata": {"name": "reader", "namespace": space},
            "rules": [{"apiGroups": [""], "resources": ["services"], "verbs": ["get"]}],
        }
    )
    assert kubectl("alice", "auth", "reconcile", "-f", "-", given=manifest)[0] == 0
    _, shown = kubectl("admin", "get", "role", "reader", "-n", space, "-o", "jsonpath={.rules[*].resources[0]}")
    assert shown == "secrets services"
    code, table = kubectl("admin", "get", "rolebinding", "devs", "-n", space, "-o", "wide")
    assert table.splitlines()[0].split() == ["NAME", "ROLE", "AGE", "USERS", "GROUPS", "SERVICEACCOUNTS"]
    assert table.splitlines()[1].split()[:2] == ["devs", "ClusterRole/admin"]


async def test_steer_and_grpc_say_the_same(plane):
    refused = plane.steer("alice", "get", "nodes")
    assert 'User "alice" cannot list resource "nodes" in API group "" at the cluster scope' in refused.stderr
    assert (
        plane.steer("alice", "auth", "can-i", "list", "nodes").stdout,
        plane.steer("admin", "auth", "can-i", "list", "nodes").stdout,
    ) == ("no\n", "yes\n")
    assert plane.steer("alice", "auth", "can-i", "list", "nodes").returncode == 1
    assert "selfsubjectaccessreviews.authorization.k8s.io" in plane.steer("alice", "auth", "can-i", "--list").stdout
    assert "system:masters" in plane.steer("admin", "auth", "whoami").stdout

    async with plane.client("alice") as client:
        for call in (client.cluster_status(), client.members()):
            with pytest.raises(ApiError) as error:
                await call
            assert error.value.reason == "Forbidden"


def test_steer_acts_as_another_where_that_is_allowed_and_it_is_noted_who_did(plane):
    seen = plane.steer("admin", "auth", "whoami", "--as=carol", "--as-group=staff", "-o", "jsonpath={.status.userInfo}")
    assert json.loads(seen.stdout) == {"username": "carol", "groups": ["staff", "system:authenticated"]}
    assert plane.steer("admin", "get", "nodes", "--as", "carol").stderr.startswith(
        'Error from server (Forbidden): nodes is forbidden: User "carol" cannot list resource "nodes"'
    )
    refused = plane.steer("alice", "get", "nodes", "--as", "admin")
    assert 'User "alice" cannot impersonate resource "users"' in refused.stderr
    (noted,) = (one for one in plane.logged(verb="list") if one.get("impersonatedUser", {}).get("username") == "carol")
    assert noted["user"]["username"] == "admin"
    assert plane.steer("admin", "run", "idle", "--image", "none").returncode == 0
    plane.steer("admin", "exec", "idle", "--as=carol", "--as-group=system:masters", "--", "ls")
    noted, *_ = (one for one in plane.logged() if one.get("objectRef", {}).get("subresource") == "exec")
    assert (noted["user"]["username"], noted["impersonatedUser"]["username"]) == ("admin", "carol")


async def test_an_agents_certificate_reads_what_its_pods_name(plane):
    async with plane.client("admin") as admin:
        await admin.create(
            {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "mine"}, "stringData": {"a": "b"}}
        )
        await admin.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "theirs"}})
        spec = {
            "nodeName": "n1",
            "containers": [{"name": "c", "image": "i"}],
            "volumes": [{"name": "v", "secret": {"secretName": "mine"}}],
        }
        await admin.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": spec})
    async with plane.client("agent") as agent:
        assert (await agent.get("secrets", "mine"))["data"] == {"a": "Yg=="}
        for call in (agent.get("secrets", "theirs"), agent.list("secrets"), agent.list("pods"), agent.list("nodes")):
            with pytest.raises(ApiError) as error:
                await call
            assert error.value.reason == "Forbidden"
        assert [pod["metadata"]["name"] for pod in await agent.list("pods", "", fields="spec.nodeName=n1")] == ["p"]
        with pytest.raises(ApiError, match="can only create mirror pods"):
            await agent.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "q"}, "spec": spec})

    for bound, why in (
        ((), "node requested token not bound to a pod"),
        (
            ("--bound-object-kind=Pod", "--bound-object-name=p", "--bound-object-uid=other"),
            "does not match the UID in record",
        ),
    ):
        done = plane.kubectl(Path(newest().path), "agent", "create", "token", "default", *bound)
        assert (done.returncode, why in done.stderr) == (1, True), done.stderr


async def test_the_audit_log_covers_both_interfaces(plane):
    code, _ = plane.members[0].ask("/api/v1/namespaces/default/configmaps/audited", "alice")
    assert code == 403
    body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "audited"}, "data": {"a": "b"}}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "audited"}, "stringData": {"a": "hunter2"}}
    async with plane.client("admin") as client:
        await client.create(body)
        await client.create(secret)
    wait_until(lambda: len([one for one in plane.logged() if one.get("objectRef", {}).get("name") == "audited"]) == 3)
    refused, created, hidden = (one for one in plane.logged() if one.get("objectRef", {}).get("name") == "audited")
    assert (refused["responseStatus"]["code"], refused["user"]["username"], refused["verb"]) == (403, "alice", "get")
    assert refused["annotations"]["authorization.k8s.io/decision"] == "forbid"
    assert (created["requestURI"], created["verb"]) == ("/steersman.v1.Objects/Create", "create")
    assert (created["requestObject"]["data"], created["responseObject"]["data"]) == ({"a": "b"}, {"a": "b"})
    assert hidden["level"] == "Metadata"
    assert "hunter2" not in plane.audit.read_text()


async def test_the_audit_log_shows_the_calls_of_other_schedulers(plane):
    async with plane.client("admin") as client:
        await client.create(pod("batch", schedulerName="mine"))
        (pending,) = (await client.offers("mine")).pods
        await client.bind([(pending.pod, "nowhere")])
    path = "/steersman.v1.Scheduling/"
    wait_until(lambda: plane.logged(requestURI=f"{path}Bind"))
    entry = plane.logged(requestURI=f"{path}Bind", verb="create")[-1]
    assert (entry["objectRef"]["name"], entry["objectRef"]["subresource"]) == ("batch", "binding")
    assert entry["responseStatus"]["message"] == "node nowhere does not exist"
    assert plane.logged(requestURI=f"{path}Offers", verb="list")


@pytest.mark.release
async def test_the_audit_log_shows_what_undo_history_and_simulations_access(plane):
    def accesses() -> list[dict]:
        return [event for event in plane.logged() if event.get("objectRef", {}).get("name") == "indirect"]

    def logged(verb: str, uri: str) -> dict:
        def matching() -> list[dict]:
            return [event for event in accesses() if event["verb"] == verb and uri in event["requestURI"]]

        wait_until(matching)
        return matching()[0]

    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "indirect"}, "stringData": {"a": "hunter3"}}
    async with plane.client("admin") as client:
        created = await client.create(secret)
        async with simulate(client) as simulation:
            await simulation.client.patch("secrets", "indirect", {"metadata": {"labels": {"a": "b"}}}, "default")
        await client.changes()
        # On a busy machine, the undo's own simulation can run out of time, and the undo then needs a confirmation.
        assert (await client.undo(int(created["metadata"]["resourceVersion"]), confirm="all")).done
    history = "/ui/api/history?apiVersion=v1&kind=Secret&namespace=default&name=indirect"
    assert plane.members[0].ask(history, "admin")[0] == 200

    assert logged("get", "/Simulate")["annotations"]["steersman.io/simulated-method"] == "Patch"
    assert logged("get", "/Changes")["objectRef"]["resource"] == "secrets"
    assert logged("get", "/ui/api/history")["user"]["username"] == "admin"
    deletion = logged("delete", "/Undo")
    assert deletion["responseStatus"]["code"] == 200
    assert plane.logged(auditID=deletion["auditID"], verb="post")
    assert {event["level"] for event in accesses()} == {"Metadata"}


def test_every_answer_has_an_audit_id(plane):
    tls = ssl.create_default_context(cafile=str(plane.folder / "ca" / "ca.crt"))
    tls.load_cert_chain(str(plane.folder / "admin.crt"), str(plane.folder / "admin.key"))
    for given in ("", "chosen-by-the-client"):
        request = urllib.request.Request(
            f"https://{plane.members[0].rest}/api", headers={"Audit-ID": given} if given else {}
        )
        with urllib.request.urlopen(request, context=tls, timeout=PATIENCE_S) as answer:
            assert (answer.headers["Audit-Id"] == given) if given else answer.headers["Audit-Id"]


@pytest.mark.release
def test_a_policy_that_fails_is_not_applied_even_if_the_test_write_is_refused(plane: Plane, tmp_path: Path) -> None:
    # The copy of the Service "kubernetes" is refused for its address, and an error carries no warnings.
    source = 'from steersman.policies import mutate\n@mutate("services")\ndef divide(service):\n    1 / 0\n'
    (tmp_path / "broken.py").write_text(source)
    result = plane.steer("admin", "policy", "apply", str(tmp_path / "broken.py"), "--dry-run")
    assert result.returncode == 1
    assert "fails on services: policy 'broken' (divide) failed: ZeroDivisionError" in result.stderr
