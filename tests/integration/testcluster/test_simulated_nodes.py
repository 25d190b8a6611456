"""The simulated nodes of a test cluster, as a test sees and steers them."""

from __future__ import annotations

import ssl
from contextlib import closing
from http.client import HTTPSConnection

import pytest

from steersman import ApiError
from steersman.testing import local_cluster
from steersman.types import Deployment, Event, Job, Node, Pod, Service
from steersman_cli import main
from steersman_control.api.context import ClusterNetwork
from steersman_control.testcluster.streams import address_problem
from tests.support.patience import PATIENCE_S

SWITCH = "--steersman-lab"
CONFIG_MAP_RULE = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}
has_unused_rule = pytest.mark.filterwarnings("ignore:the rule .* matched no container")


def pod_spec(container=None, **spec):
    return {"containers": [{"name": "app", "image": "app:1", **(container or {})}], **spec}


def create_pod(cluster, container=None, annotations=None, **spec):
    metadata = {"name": "web", "labels": {"app": "web"}, "annotations": annotations or {}}
    cluster.client.create(
        {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": pod_spec(container, **spec)}
    )


def wait_for_pod(cluster, condition="Ready"):
    return cluster.client.wait(Pod, "web", condition, timeout=PATIENCE_S)


def waiting(pod):
    statuses = pod.status.container_statuses
    return statuses[0].state.waiting if statuses else None


def wait_until_stuck(cluster, reason):
    return waiting(wait_for_pod(cluster, lambda pod: waiting(pod) and waiting(pod).reason == reason))


def deploy(cluster, image="app:1", replicas=2):
    template = {"metadata": {"labels": {"app": "web"}}, "spec": pod_spec({"image": image})}
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": "web"}}, "template": template}
    document = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}
    cluster.client.apply(document, check=True)


def rolled_out(cluster):
    cluster.client.wait_for_rollout(Deployment, "web", timeout=PATIENCE_S)
    return [pod for pod in cluster.client.list(Pod, "default") if not pod.deleting]


def run_job(cluster, condition):
    spec = {"backoffLimit": 0, "template": {"spec": pod_spec(restartPolicy="Never")}}
    cluster.client.create({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "migrate"}, "spec": spec})
    return cluster.client.wait(Job, "migrate", condition, timeout=PATIENCE_S)


def create_service(cluster, name="web", **spec):
    spec = {"selector": {"app": "web"}, "ports": [{"port": 443}], **spec}
    cluster.client.create({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec})


def config_map(name):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}


def register_webhook(cluster, client_config, rule=CONFIG_MAP_RULE):
    webhook = {
        "name": "check.example.com",
        "clientConfig": client_config,
        "rules": [rule],
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    }
    kind = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration"}
    cluster.client.create({**kind, "metadata": {"name": "check"}, "webhooks": [webhook]})


def log(cluster, **options):
    return list(cluster.client.logs("web", **options))


@pytest.fixture(scope="module")
def with_system_pod():
    with local_cluster(system_pod=True) as cluster:
        yield cluster


def test_system_pod_is_ready_from_the_start(with_system_pod):
    assert [pod.ready for pod in with_system_pod.client.list(Pod, "kube-system")] == [True]


def test_deployment_rolls_to_a_new_image(cluster):
    deploy(cluster)
    rolled_out(cluster)
    deploy(cluster, "app:2")
    assert [pod.spec.containers[0].image for pod in rolled_out(cluster)] == ["app:2", "app:2"]


def test_the_checks_of_why_are_not_reported_as_warnings(cluster):
    create_pod(cluster)
    wait_for_pod(cluster)
    create_service(cluster)
    for kind in ("pods", "services"):
        cluster.client.why(kind, "web", "default")
    assert cluster.take_warnings() == []


def test_job_completes(cluster):
    assert run_job(cluster, "Complete").status.succeeded == 1


def test_rule_fails_a_future_job(cluster):
    cluster.simulate_pods("default", labels="job-name=migrate", exit_code=3)
    run_job(cluster, "Failed")
    (pod,) = cluster.client.list(Pod, "default")
    assert pod.status.container_statuses[0].state.terminated.exit_code == 3


@has_unused_rule
def test_rule_for_a_missing_namespace_warns(cluster):
    with pytest.warns(UserWarning, match="the namespace defualt does not exist"):
        cluster.simulate_pods("defualt", exit_code=1)


def test_rule_takes_labels_as_a_dictionary(cluster):
    cluster.simulate_pods("default", labels={"app": "web"}, pull_error=True)
    create_pod(cluster)
    assert "app:1" in wait_until_stuck(cluster, "ImagePullBackOff").message


def test_namespace_annotation_fails_a_job(cluster):
    annotations = {"steersman.io/simulate": '[{"image": "app:*", "exitCode": 1}]'}
    cluster.client.patch("namespaces", "default", {"metadata": {"annotations": annotations}})
    assert run_job(cluster, "Failed").status.failed == 1


def test_invalid_annotation_stops_the_pod_and_names_the_field(cluster):
    create_pod(cluster, annotations={"steersman.io/simulate": "exitcode: 1"})
    assert "unknown field `exitcode`" in wait_until_stuck(cluster, "CreateContainerConfigError").message


def test_pod_recovers_when_its_rule_is_removed(cluster):
    with cluster.simulate_pods("*", pull_error=True):
        create_pod(cluster)
        wait_until_stuck(cluster, "ImagePullBackOff")
    assert wait_for_pod(cluster).status.phase == "Running"


@has_unused_rule
def test_reset_removes_rules(cluster):
    cluster.simulate_pods("*", exit_code=1)
    cluster.reset()
    assert run_job(cluster, "Complete").status.failed == 0


def test_pod_starts_when_its_config_map_appears(cluster):
    create_pod(cluster, {"envFrom": [{"configMapRef": {"name": "late"}}]})
    assert wait_until_stuck(cluster, "CreateContainerConfigError").message == 'configmap "late" not found'
    cluster.client.create(config_map("late"))
    assert wait_for_pod(cluster).status.phase == "Running"


def test_missing_secret_volume_is_an_event(cluster):
    mount = {"volumeMounts": [{"name": "tls", "mountPath": "/tls"}]}
    create_pod(cluster, mount, volumes=[{"name": "tls", "secret": {"secretName": "late"}}])
    events = cluster.client.watch(Event, "default", fields="reason=FailedMount", timeout=PATIENCE_S)
    assert next(events).object.message == 'MountVolume.SetUp failed for volume "tls" : secret "late" not found'


def test_claim_binds(cluster):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    cluster.client.create(
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "a"}, "spec": spec}
    )
    create_pod(cluster, volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "a"}}])
    wait_for_pod(cluster)
    assert cluster.client.get("pvc", "a")["status"]["phase"] == "Bound"


def test_load_balancers_on_one_port_get_their_own_addresses(cluster):
    addresses = set()
    for name in ("first", "second"):
        create_service(cluster, name, type="LoadBalancer")
        service = cluster.client.wait(Service, name, lambda service: service.status.load_balancer.ingress)
        addresses.add(service.status.load_balancer.ingress[0].ip)
    assert len(addresses) == 2


def test_unready_pod_leaves_the_endpoints(cluster):
    create_service(cluster)
    create_pod(cluster)
    cluster.set_pod_ready("web", ready=False)
    endpoints = cluster.client.wait("endpoints", "web", lambda endpoints: "notReadyAddresses" in str(endpoints))
    assert "addresses" not in endpoints["subsets"][0]


@pytest.mark.parametrize(("policy", "reason"), [("Never", ""), ("Always", "Evicted")])
def test_failed_pod_has_the_exit_code(cluster, policy, reason):
    create_pod(cluster, restartPolicy=policy)
    cluster.fail_pod("web", exit_code=7)
    status = cluster.client.get(Pod, "web").status
    assert (status.phase, status.reason, status.container_statuses[0].state.terminated.exit_code) == (
        "Failed",
        reason,
        7,
    )


def test_crashing_pod_recovers_without_back_off(cluster):
    create_pod(cluster)
    cluster.crash_pod("web")
    assert waiting(cluster.client.get(Pod, "web")).reason == "CrashLoopBackOff"
    cluster.recover_pod("web")
    assert cluster.client.get(Pod, "web").ready


def test_previous_log_is_that_of_the_crashed_run(cluster):
    create_pod(cluster)
    cluster.print_log("web", text="one\ntwo")
    cluster.crash_pod("web", once=True)
    assert (log(cluster), log(cluster, previous=True, tail=1)) == ([], ["two"])


def test_followed_log_ends_with_the_container(cluster):
    create_pod(cluster, annotations={"steersman.io/simulate": "log: first"}, restartPolicy="Never")
    wait_for_pod(cluster)
    lines = cluster.client.logs("web", follow=True)
    assert next(lines) == "first"
    cluster.print_log("web", text="second")
    assert next(lines) == "second"
    cluster.finish_pod("web")
    assert list(lines) == []


def test_reset_brings_a_saved_pod_back(with_system_pod):
    cluster = with_system_pod
    (before,) = cluster.client.list(Pod, "kube-system")
    cluster.crash_pod(before.name, "kube-system")
    cluster.reset()
    cluster.print_log(before.name, "kube-system", text="running again")
    assert cluster.client.get(Pod, before.name, "kube-system").status == before.status


def test_pod_is_deleted_even_if_its_final_status_is_refused(cluster):
    create_pod(cluster)
    wait_for_pod(cluster)
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["pods/status"]}
    register_webhook(cluster, {"url": "https://127.0.0.1:1/"}, rule)
    cluster.client.delete(Pod, "web", wait=True, timeout=PATIENCE_S)
    assert not cluster.client.list(Pod, "default")


@has_unused_rule
def test_status_that_the_test_writes_is_kept(cluster):
    create_pod(cluster, restartPolicy="Never")
    wait_for_pod(cluster)
    cluster.client.patch(Pod, "web", {"status": {"phase": "Succeeded"}}, subresource="status")
    cluster.simulate_pods("default", ready=False)
    assert cluster.client.get(Pod, "web").status.phase == "Succeeded"


def test_pods_of_a_lost_node_are_ready_again_when_it_returns(cluster):
    create_pod(cluster, tolerations=[{"operator": "Exists"}])
    wait_for_pod(cluster)
    cluster.lose_node("node-1")
    wait_for_pod(cluster, "Ready=False")
    cluster.recover_node("node-1")
    assert wait_for_pod(cluster).status.container_statuses[0].restart_count == 0


def test_added_node_takes_a_pending_pod(cluster):
    create_pod(cluster, {"resources": {"limits": {"example.com/gpu": 1}}})
    name = cluster.add_node(resources={"example.com/gpu": "1"})
    assert wait_for_pod(cluster).spec.node_name == name == "node-2"


def test_node_from_any_client_is_simulated(cluster):
    cluster.client.create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "mine"}})
    create_pod(cluster, nodeSelector={"kubernetes.io/hostname": "mine"})
    assert wait_for_pod(cluster).status.host_ip == cluster.client.get(Node, "mine").internal_ip != ""


def test_exec_says_how_to_switch(cluster):
    create_pod(cluster)
    wait_for_pod(cluster)
    with pytest.raises(ApiError, match=SWITCH):
        cluster.client.run("web", ["true"])


def test_metrics_say_how_to_switch(cluster):
    with pytest.raises(ApiError, match=SWITCH):
        cluster.client.list("nodes.metrics.k8s.io")


def test_webhook_in_a_simulated_pod_says_how_to_switch(cluster):
    create_service(cluster)
    create_pod(cluster)
    slices = cluster.client.watch(
        "endpointslices", "default", labels="kubernetes.io/service-name=web", timeout=PATIENCE_S
    )
    next(event for event in slices if "'ready': True" in str(event.object))
    register_webhook(cluster, {"service": {"namespace": "default", "name": "web"}})
    with pytest.raises(ApiError, match=SWITCH):
        cluster.client.create(config_map("checked"))


@pytest.mark.parametrize(
    ("host", "is_refused"),
    [("10.244.0.2", True), ("10.96.0.9", True), ("192.0.2.1", True), ("web.default.svc", True), ("127.0.0.1", False)],
)
def test_simulated_addresses_count_as_unreachable(host, is_refused):
    assert (SWITCH in address_problem(ClusterNetwork(), host)) == is_refused


def test_refused_websocket_has_the_advice_in_its_status_line(cluster):
    create_pod(cluster)
    wait_for_pod(cluster)
    pki = cluster.kubeconfig.parent / "pki"
    tls = ssl.create_default_context(cafile=pki / "ca.crt")
    tls.load_cert_chain(pki / "kubernetes-admin.crt", pki / "kubernetes-admin.key")
    with closing(HTTPSConnection(cluster.server.removeprefix("https://"), context=tls)) as connection:
        headers = {"Connection": "Upgrade", "Upgrade": "websocket"}
        connection.request("GET", "/api/v1/namespaces/default/pods/web/exec?command=ls&stdout=true", headers=headers)
        assert SWITCH in connection.getresponse().reason


def test_a_simulated_node_has_the_ttl_annotation(cluster):
    annotations = [node.metadata.annotations.get("node.alpha.kubernetes.io/ttl") for node in cluster.client.list(Node)]
    assert set(annotations) == {"0"}


def test_volume_list_says_briefly_that_a_node_is_simulated(cluster, capfd):
    assert main.run(["--kubeconfig", str(cluster.kubeconfig), "volume", "list"]) == 0
    assert "node-1 was not searched for orphaned volumes: it is simulated\n" in capfd.readouterr().err
