"""`steer why` follows a custom resource to what it manages, and a missing object to what should write it."""

import pytest

from tests.unit.control.api.customresources.conftest import cluster  # noqa: F401 - a fixture

GROUP = "example.com"
SCHEMA = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
CONTAINER = {"name": "c", "image": "app", "envFrom": [{"secretRef": {"name": "login"}}]}
CONFIG_ERROR = {"waiting": {"reason": "CreateContainerConfigError", "message": 'secret "login" not found'}}


def failed(message):
    return {"conditions": [{"type": "Ready", "status": "False", "reason": "Failed", "message": message}]}


@pytest.fixture
async def create(cluster):  # noqa: F811
    defined = set()

    async def create(kind, name, spec=None, status=None, owner=None, namespace="default"):
        plural = f"{kind.lower()}s"
        if kind not in defined:
            defined.add(kind)
            version = {"name": "v1", "served": True, "storage": True, "schema": SCHEMA}
            names = {"kind": kind, "plural": plural}
            await cluster.define(
                {
                    "apiVersion": "apiextensions.k8s.io/v1",
                    "kind": "CustomResourceDefinition",
                    "metadata": {"name": f"{plural}.{GROUP}"},
                    "spec": {"group": GROUP, "scope": "Namespaced", "names": names, "versions": [version]},
                }
            )
        metadata = {"name": name, "namespace": namespace}
        if owner is not None:
            reference = {"name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"], "controller": True}
            metadata["ownerReferences"] = [{"apiVersion": owner["apiVersion"], "kind": owner["kind"], **reference}]
        document = {"apiVersion": f"{GROUP}/v1", "kind": kind, "metadata": metadata}
        return await cluster.client.create({**document, "spec": spec or {}, "status": status or {}})

    return create


@pytest.fixture
async def client(cluster):  # noqa: F811
    """A client of a cluster in which the pod `app` waits for the Secret `login`."""
    spec = {"nodeName": "node-1", "containers": [CONTAINER]}
    await cluster.client.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "app"}, "spec": spec})
    container = {"name": "c", "image": "app", "imageID": "", "ready": False, "restartCount": 0, "state": CONFIG_ERROR}
    await cluster.client.patch("pods", "app", {"status": {"containerStatuses": [container]}}, subresource="status")
    return cluster.client


@pytest.mark.parametrize(
    ("kind", "name", "spec"),
    [
        ("SealedSecret", "login", {}),
        ("Certificate", "web", {"secretName": "login"}),
        ("ExternalSecret", "vault", {"target": {"name": "login"}}),
        ("Database", "db", {"writeConnectionSecretToRef": {"name": "login"}}),
    ],
)
async def test_a_missing_secret_leads_to_the_resource_that_writes_it(client, create, kind, name, spec):
    await create(kind, name, spec, failed("the store is locked"))
    for answer in (await client.why("pods", "app"), await client.why("secrets", "login")):
        assert answer.cause == f"{kind} {name} has not written Secret login: the store is locked"
        assert answer.command == f"steer edit {kind.lower()}s.{GROUP}/{name} -n default"
    (problem,) = (await client.problems("default")).problems
    assert [problem.object.kind, *(effect.object.kind for effect in problem.problems)] == [kind, "Pod"]


@pytest.mark.parametrize(
    ("kind", "spec", "message"),
    [
        ("Database", {"passwordSecretRef": {"name": "login"}}, "cannot log in"),
        ("Database", {"secretName": "login"}, 'secrets "login" not found'),
        ("ExternalSecret", {"target": {"name": "other"}}, "the store is locked"),
    ],
)
async def test_a_resource_that_only_reads_the_secret_is_not_blamed(client, create, kind, spec, message):
    await create(kind, "login", spec, failed(message))
    assert (await client.why("pods", "app")).cause == "Secret login does not exist in namespace default"


async def test_a_secret_is_not_to_be_created_by_hand_if_its_operator_is_silent(client, create):
    await create("SealedSecret", "login")
    assert (await client.why("pods", "app")).fix.startswith(f"check that the controller of sealedsecrets.{GROUP} runs")


@pytest.mark.parametrize(
    "inventory",
    [
        {"resources": [{"kind": "Pod", "version": "v1", "namespace": "default", "name": "app"}]},
        {"inventory": {"entries": [{"id": "default_app__Pod", "v": "v1"}]}},
    ],
)
async def test_a_resource_leads_to_the_objects_that_its_status_lists(client, create, inventory):
    await create("Sync", "shop", status={"conditions": [{"type": "Ready", "status": "Unknown"}], **inventory})
    answer = await client.why("syncs", "shop")
    assert (answer.state, answer.reason, answer.code) == ("wrong", "CannotStart", "not-found")


async def test_the_fix_for_a_generated_resource_changes_its_source(cluster, create):  # noqa: F811
    certificate = await create("Certificate", "web", status=failed("not issued yet"))
    await create("Request", "web-1", status=failed("the issuer is unknown"), owner=certificate)
    answer = await cluster.client.why("certificates", "web")
    assert "the issuer is unknown" in answer.cause
    assert answer.command == f"steer edit certificates.{GROUP}/web -n default"


@pytest.mark.parametrize(("policy", "state"), [("Fail", "wrong"), ("Ignore", "fine")])
async def test_a_webhook_without_a_backend_is_a_problem_if_it_fails_closed(cluster, policy, state):  # noqa: F811
    webhook = {
        "name": "guard.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "failurePolicy": policy,
        "clientConfig": {"service": {"namespace": "default", "name": "hook"}},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"]}],
    }
    kind = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration"}
    await cluster.client.create({**kind, "metadata": {"name": "guard"}, "webhooks": [webhook]})
    assert (await cluster.client.why("validatingwebhookconfigurations", "guard")).state == state
    listed = [problem.object.name for problem in (await cluster.client.problems()).problems]
    assert ("guard" in listed) == (state == "wrong")


@pytest.mark.parametrize("is_marked", [True, False])
async def test_an_inventory_in_another_namespace_counts_only_if_its_objects_confirm_it(client, create, is_marked):
    resources = [
        {"kind": kind, "namespace": "default", "name": name} for kind, name in (("Secret", "login"), ("Pod", "app"))
    ]
    await client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "other"}})
    await create("Sync", "shop", status={**failed("no access"), "resources": resources}, namespace="other")
    if is_marked:
        marks = {"argocd.argoproj.io/tracking-id": "shop:/Pod:default/app"}
        await client.patch("pods", "app", {"metadata": {"annotations": marks}})
    assert ("Sync shop" in (await client.why("secrets", "login")).answer) == is_marked


@pytest.mark.parametrize(
    ("kind", "spec", "missing"),
    [("VirtualService", {}, "services"), ("Monitor", {"serviceAccountName": "web"}, "serviceaccounts")],
)
async def test_a_resource_that_uses_a_service_or_an_account_does_not_write_it(cluster, create, kind, spec, missing):  # noqa: F811
    await create(kind, "web", spec)
    assert kind not in (await cluster.client.why(missing, "web")).answer


async def test_a_key_is_not_to_be_added_to_a_secret_that_an_operator_writes(cluster):  # noqa: F811
    client = cluster.client
    owner = {"apiVersion": f"{GROUP}/v1", "kind": "SealedSecret", "name": "login", "uid": "1", "controller": True}
    await client.create(
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "login", "ownerReferences": [owner]}}
    )
    variable = {"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "login", "key": "password"}}}
    spec = {"nodeName": "node-1", "containers": [{"name": "c", "image": "app", "env": [variable]}]}
    await client.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "app"}, "spec": spec})
    container = {"name": "c", "image": "app", "imageID": "", "ready": False, "restartCount": 0, "state": CONFIG_ERROR}
    await client.patch("pods", "app", {"status": {"containerStatuses": [container]}}, subresource="status")
    assert "SealedSecret login" in (await client.why("pods", "app")).fix


async def test_a_failing_resource_is_listed_although_a_built_in_object_owns_it(cluster, create):  # noqa: F811
    spec = {"type": "ExternalName", "externalName": "example.com"}
    owner = await cluster.client.create(
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec}
    )
    await create("Certificate", "web", status=failed("cannot renew"), owner=owner)
    assert "Certificate" in [problem.object.kind for problem in (await cluster.client.problems("default")).problems]


async def test_a_failing_resource_leads_to_its_reference_that_does_not_exist(cluster, create):  # noqa: F811
    await create("Issuer", "other")
    spec = {"issuerRef": {"kind": "Issuer", "name": "acme"}, "secretName": "web-tls"}
    await create("Certificate", "web", spec, failed("it is not issued"))
    answer = await cluster.client.why("certificates", "web")
    assert answer.cause == "its spec.issuerRef is invalid: Issuer acme does not exist in namespace default"
    assert answer.command == f"steer edit certificates.{GROUP}/web -n default"


async def test_a_missing_reference_of_a_working_resource_is_no_problem(cluster, create):  # noqa: F811
    await create("Store", "vault", {"serviceAccountRef": {"name": "robot"}}, {"phase": "Running"})
    assert (await cluster.client.why("stores", "vault")).state == "fine"


async def test_a_failing_resource_leads_to_the_resource_that_its_message_names(cluster, create):  # noqa: F811
    await create("HelmChart", "shop-web", status=failed("no such version"))
    await create("Release", "web", status=failed("HelmChart 'default/shop-web' is not ready"))
    assert (await cluster.client.why("releases", "web")).cause.endswith("no such version")
    assert len((await cluster.client.problems("default")).problems) == 1


async def test_a_part_that_waits_explains_a_resource_that_fails(cluster, create):  # noqa: F811
    certificate = await create("Certificate", "web", status=failed("not issued yet"))
    await create("Order", "web-1", status={"phase": "Pending", "message": "the name has no address"}, owner=certificate)
    answer = await cluster.client.why("certificates", "web")
    assert (answer.state, answer.cause.endswith("the name has no address")) == ("wrong", True)


@pytest.mark.parametrize(("is_owned", "expected"), [(True, ("wrong", "CannotStart")), (False, ("fine", "Healthy"))])
async def test_health_decides_whether_a_failing_part_makes_a_ready_resource_wrong(client, create, is_owned, expected):
    listed = [] if is_owned else [{"kind": "Pod", "namespace": "default", "name": "app"}]
    sync = await create(
        "Sync", "shop", status={"conditions": [{"type": "Ready", "status": "True"}], "resources": listed}
    )
    if is_owned:
        owner = {"apiVersion": sync["apiVersion"], "kind": "Sync", "name": "shop", "uid": sync["metadata"]["uid"]}
        await client.patch("pods", "app", {"metadata": {"ownerReferences": [owner | {"controller": True}]}})
    answer = await client.why("syncs", "shop")
    assert (answer.state, answer.reason, answer.code) == (*expected, "not-found")
