"""The official Python client: typed and dynamic, its watches, patches, leases and reviews. It is synchronous, so it
runs beside the member's loop.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from kubernetes import client, config, dynamic, watch
from kubernetes.client.rest import ApiException
from kubernetes.leaderelection import electionconfig, leaderelection
from kubernetes.leaderelection.resourcelock.leaselock import LeaseLock

from tests.integration.served import InProcessCluster
from tests.support.patience import PATIENCE_S

DEFINITION: dict[str, Any] = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "cakes.bakery.example.com"},
    "spec": {
        "group": "bakery.example.com",
        "scope": "Namespaced",
        "names": {"plural": "cakes", "singular": "cake", "kind": "Cake", "shortNames": ["ck"]},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "subresources": {"status": {}},
                "schema": {
                    "openAPIV3Schema": {
                        "type": "object",
                        "properties": {
                            "spec": {"type": "object", "properties": {"layers": {"type": "integer"}}},
                            "status": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
                        },
                    }
                },
            }
        ],
    },
}
LEASE_S = 600  # of a leader that never renews it: nobody may take over before the test is done
pytestmark = pytest.mark.usefixtures("tidy")


@pytest.fixture
def api(config: Path) -> Iterator[client.ApiClient]:
    made = new_client(config)
    yield made
    made.close()


def new_client(path: Path) -> client.ApiClient:
    return config.new_client_from_config(str(path))


async def beside(work: Callable[[], Any]) -> Any:
    async with asyncio.timeout(PATIENCE_S):
        return await asyncio.to_thread(work)


def deployment(replicas: int = 1) -> client.V1Deployment:
    labels = {"app": "web"}
    container = client.V1Container(
        name="web", image="registry.example/web:1", env=[client.V1EnvVar(name="A", value="1")]
    )
    template = client.V1PodTemplateSpec(
        metadata=client.V1ObjectMeta(labels=labels), spec=client.V1PodSpec(containers=[container])
    )
    return client.V1Deployment(
        api_version="apps/v1",
        kind="Deployment",
        metadata=client.V1ObjectMeta(name="web"),
        spec=client.V1DeploymentSpec(
            replicas=replicas, selector=client.V1LabelSelector(match_labels=labels), template=template
        ),
    )


async def test_objects_are_created_patched_in_every_way_and_deleted(api: client.ApiClient, namespace: str) -> None:
    def work() -> None:
        apps, core = client.AppsV1Api(api), client.CoreV1Api(api)
        made = apps.create_namespaced_deployment(namespace, deployment(), field_manager="maker")
        assert made.spec.strategy.type == "RollingUpdate"
        assert made.metadata.managed_fields[0].manager == "maker"
        made.spec.replicas, made.metadata.resource_version = 2, None  # whatever the controller wrote meanwhile
        assert apps.replace_namespaced_deployment("web", namespace, made).spec.replicas == 2
        first = core.create_namespaced_config_map(namespace, client.V1ConfigMap(metadata={"name": "stale"}))
        first.data = {"a": "b"}
        core.replace_namespaced_config_map("stale", namespace, first)
        with pytest.raises(ApiException) as stale:
            core.replace_namespaced_config_map("stale", namespace, first)
        assert (stale.value.status, stale.value.reason) == (409, "Conflict")
        # A mapping is a strategic patch, a list a JSON patch; the other two are named.
        env = {"spec": {"template": {"spec": {"containers": [{"name": "web", "env": [{"name": "B", "value": "2"}]}]}}}}
        found = apps.patch_namespaced_deployment("web", namespace, env)
        assert {one.name for one in found.spec.template.spec.containers[0].env} == {"A", "B"}
        found = apps.patch_namespaced_deployment(
            "web", namespace, [{"op": "replace", "path": "/spec/replicas", "value": 3}]
        )
        assert found.spec.replicas == 3
        found = apps.patch_namespaced_deployment(
            "web", namespace, {"spec": {"replicas": 4}}, _content_type="application/merge-patch+json"
        )
        assert found.spec.replicas == 4
        config_map = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "applied"}, "data": {"a": "1"}}
        for manager, value in (("one", "1"), ("one", "2")):
            config_map["data"] = {"a": value}
            found = core.patch_namespaced_config_map(
                "applied", namespace, config_map, field_manager=manager, _content_type="application/apply-patch+yaml"
            )
        assert found.data == {"a": "2"}
        config_map["data"] = {"a": "3"}
        with pytest.raises(ApiException) as conflict:
            core.patch_namespaced_config_map(
                "applied", namespace, config_map, field_manager="two", _content_type="application/apply-patch+yaml"
            )
        assert conflict.value.status == 409
        assert 'conflict with \\"one\\"' in conflict.value.body
        scale = apps.read_namespaced_deployment_scale("web", namespace)
        scale.spec.replicas, scale.metadata.resource_version = 0, None
        assert apps.replace_namespaced_deployment_scale("web", namespace, scale).spec.replicas is None  # 0 is omitted
        dry = apps.patch_namespaced_deployment("web", namespace, {"spec": {"replicas": 9}}, dry_run="All")
        assert dry.spec.replicas == 9
        assert apps.read_namespaced_deployment("web", namespace).spec.replicas == 0
        status = apps.delete_namespaced_deployment(
            "web", namespace, body=client.V1DeleteOptions(propagation_policy="Foreground")
        )
        assert status is not None
        field = "metadata.name=web"
        while apps.list_namespaced_deployment(namespace, field_selector=field).items:
            pass  # what it owns goes first

    await beside(work)


@pytest.mark.release
async def test_lists_are_paged_and_watches_resume_and_tell_what_is_forgotten(
    api: client.ApiClient, cluster: InProcessCluster, namespace: str
) -> None:
    core = client.CoreV1Api(api)

    def pages() -> str:
        for number in range(25):
            body = client.V1ConfigMap(metadata=client.V1ObjectMeta(name=f"m{number:02}", labels={"n": str(number % 2)}))
            core.create_namespaced_config_map(namespace, body)
        names, token = [], None
        while True:
            page = core.list_namespaced_config_map(namespace, limit=10, _continue=token, label_selector="n in (0,1)")
            names += [item.metadata.name for item in page.items]
            token = page.metadata._continue
            if not token:
                break
        assert names == [f"m{number:02}" for number in range(25)]
        return str(page.metadata.resource_version)

    revision = await beside(pages)

    def watching() -> None:
        core.delete_namespaced_config_map("m00", namespace)
        core.patch_namespaced_config_map("m01", namespace, {"data": {"a": "b"}})
        following = watch.Watch()
        seen = []
        for event in following.stream(
            core.list_namespaced_config_map, namespace, resource_version=revision, allow_watch_bookmarks=True
        ):
            seen.append((event["type"], event["object"].metadata.name))
            if len(seen) == 2:
                following.stop()
        assert seen == [("DELETED", "m00"), ("MODIFIED", "m01")]
        assert following.resource_version
        # A watch that the server ends is taken up again by the client, from where it was.
        following, names = watch.Watch(), []
        for event in following.stream(core.list_namespaced_config_map, namespace, timeout_seconds=5):
            names.append(event["object"].metadata.name)
        assert len(names) == 25  # with kube-root-ca.crt

    await beside(watching)
    store = cluster.members[0].store
    await beside(lambda: core.delete_namespaced_config_map("m02", namespace))
    store._applied.state.compact(store.revision)  # as its budget would have it after an hour

    def forgotten() -> None:
        with pytest.raises(ApiException) as gone:
            for _ in watch.Watch().stream(core.list_namespaced_config_map, namespace, resource_version=revision):
                pass
        assert gone.value.status == 410

    await beside(forgotten)


@pytest.mark.release
async def test_the_dynamic_client_finds_kinds_and_speaks_of_custom_ones(api: client.ApiClient, namespace: str) -> None:
    def work() -> None:
        extensions = client.ApiextensionsV1Api(api)
        extensions.create_custom_resource_definition(DEFINITION)
        established = watch.Watch()
        for event in established.stream(
            extensions.list_custom_resource_definition,
            field_selector="metadata.name=cakes.bakery.example.com",
            timeout_seconds=10,
        ):
            conditions = event["object"].status.conditions or ()
            if any(one.type == "Established" and one.status == "True" for one in conditions):
                established.stop()
        dynamic_client = dynamic.DynamicClient(api)
        cakes = dynamic_client.resources.get(api_version="bakery.example.com/v1", kind="Cake")
        assert (cakes.name, cakes.namespaced, cakes.short_names) == ("cakes", True, ["ck"])
        body = {"apiVersion": "bakery.example.com/v1", "kind": "Cake", "metadata": {"name": "a"}, "spec": {"layers": 1}}
        made = cakes.create(body=body, namespace=namespace)
        assert made.spec.layers == 1
        cakes.patch(
            body={"spec": {"layers": 2}}, name="a", namespace=namespace, content_type="application/merge-patch+json"
        )
        applied = cakes.server_side_apply(
            body={**body, "spec": {"layers": 3}},
            name="a",
            namespace=namespace,
            field_manager="me",
            force_conflicts=True,
        )
        assert applied.spec.layers == 3
        status = {**applied.to_dict(), "status": {"baked": True}}
        assert cakes.status.replace(body=status, name="a", namespace=namespace).status.baked
        for event in cakes.watch(namespace=namespace, timeout=5):
            assert (event["type"], event["object"].metadata.name) == ("ADDED", "a")
            break
        pods = dynamic_client.resources.get(api_version="v1", kind="Pod")
        assert {"log", "exec", "status"} <= set(pods.subresources)
        assert dynamic_client.resources.get(api_version="apps/v1", kind="Deployment").name == "deployments"
        assert pods.get(namespace=namespace).items == []
        custom = client.CustomObjectsApi(api)
        found = custom.get_namespaced_custom_object("bakery.example.com", "v1", namespace, "cakes", "a")
        assert found["status"] == {"baked": True}
        custom.patch_namespaced_custom_object(
            "bakery.example.com", "v1", namespace, "cakes", "a", {"spec": {"layers": 4}}
        )
        custom.delete_namespaced_custom_object("bakery.example.com", "v1", namespace, "cakes", "a")
        extensions.delete_custom_resource_definition("cakes.bakery.example.com")

    await beside(work)


async def test_a_service_account_gets_tokens_and_reviews_tell_what_it_may(
    api: client.ApiClient, cluster: InProcessCluster, namespace: str, tmp_path: Path
) -> None:
    def work() -> None:
        core, rbac = client.CoreV1Api(api), client.RbacAuthorizationV1Api(api)
        core.create_namespaced_service_account(namespace, client.V1ServiceAccount(metadata={"name": "robot"}))
        rule = client.V1PolicyRule(api_groups=[""], resources=["configmaps"], verbs=["get", "list"])
        rbac.create_namespaced_role(namespace, client.V1Role(metadata={"name": "reader"}, rules=[rule]))
        binding = client.V1RoleBinding(
            metadata={"name": "reader"},
            role_ref=client.V1RoleRef(api_group="rbac.authorization.k8s.io", kind="Role", name="reader"),
            subjects=[client.RbacV1Subject(kind="ServiceAccount", name="robot", namespace=namespace)],
        )
        rbac.create_namespaced_role_binding(namespace, binding)
        request = client.AuthenticationV1TokenRequest(
            spec=client.V1TokenRequestSpec(audiences=[], expiration_seconds=600)
        )
        token = core.create_namespaced_service_account_token("robot", namespace, request).status.token
        review = client.AuthenticationV1Api(api).create_token_review(
            client.V1TokenReview(spec=client.V1TokenReviewSpec(token=token))
        )
        name = f"system:serviceaccount:{namespace}:robot"
        assert (review.status.authenticated, review.status.user.username) == (True, name)
        attributes = client.V1ResourceAttributes(namespace=namespace, verb="get", resource="configmaps")
        access = client.AuthorizationV1Api(api).create_subject_access_review(
            client.V1SubjectAccessReview(
                spec=client.V1SubjectAccessReviewSpec(user=name, resource_attributes=attributes)
            )
        )
        assert access.status.allowed
        # As inside a pod: a token's file, a CA's file and two variables.
        (tmp_path / "token").write_text(token)
        address, _, port = cluster.clients[0].base.removeprefix("https://").partition(":")
        inside = client.Configuration()
        config.incluster_config.InClusterConfigLoader(
            token_filename=tmp_path / "token",
            cert_filename=cluster.folder / "ca" / "ca.crt",
            environ={"KUBERNETES_SERVICE_HOST": address, "KUBERNETES_SERVICE_PORT": port},
        ).load_and_set(inside)
        with client.ApiClient(inside) as robot:
            assert client.CoreV1Api(robot).list_namespaced_config_map(namespace).items is not None
            with pytest.raises(ApiException) as refused:
                client.CoreV1Api(robot).list_namespaced_secret(namespace)
            assert refused.value.status == 403
            assert "cannot list" in refused.value.body
            allowed = client.AuthorizationV1Api(robot).create_self_subject_access_review(
                client.V1SelfSubjectAccessReview(
                    spec=client.V1SelfSubjectAccessReviewSpec(resource_attributes=attributes)
                )
            )
            assert allowed.status.allowed

    await beside(work)


async def test_two_candidates_elect_a_leader_by_a_lease(config: Path, namespace: str) -> None:
    leading: list[str] = []
    met, over = threading.Event(), threading.Event()

    def candidate(name: str) -> None:
        with new_client(config) as own:
            lock = LeaseLock("election", namespace, name)
            lock.api_instance = client.CoordinationV1Api(own)

            def lead() -> None:
                leading.append(name)
                met.set()

            settings = electionconfig.Config(
                lock,
                lease_duration=LEASE_S,
                renew_deadline=4,
                retry_period=2,
                onstarted_leading=lead,
                onstopped_leading=None,
            )
            election = leaderelection.LeaderElection(settings)
            while not over.is_set() and not election.try_acquire_or_renew():
                over.wait(0.1)
            if not over.is_set():
                lead()
                over.wait(PATIENCE_S)

    threads = [threading.Thread(target=candidate, args=(name,), daemon=True) for name in ("one", "two")]
    for thread in threads:
        thread.start()
    await beside(lambda: met.wait(PATIENCE_S))
    with new_client(config) as own:
        lease = await beside(lambda: client.CoordinationV1Api(own).read_namespaced_lease("election", namespace))
    over.set()
    for thread in threads:
        await beside(thread.join)
    assert leading == [lease.spec.holder_identity]
    assert lease.spec.lease_duration_seconds == LEASE_S
