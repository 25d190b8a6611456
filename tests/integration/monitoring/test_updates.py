"""What a repeated installation keeps, where the standby runs, and what `uninstall` leaves."""

import asyncio
import base64
import json
from dataclasses import replace

import pytest
import yaml

from steersman.testing import simulated_cluster
from steersman.types import Deployment, Pod
from steersman_cli.commands.admin.drain import drain_node
from steersman_common import prometheusconnection
from steersman_common.volumes import local as localvolumes
from steersman_monitoring import images, installation, removal
from steersman_monitoring.alertmanager.configuration import Notifications
from steersman_monitoring.alertmanager.integration import NotificationError
from steersman_monitoring.manifests import NAMESPACE, Settings
from steersman_monitoring.settings import RECORD, RECORD_KEY

pytestmark = pytest.mark.release

NOTIFIED = Settings(
    notifications=Notifications(("https://me:hunter2@hooks.test/T0KEN-12345",), "https://beat.test/UUID")
)
OWN_ALERTING = 'alerting:\n  alertmanagers:\n  - static_configs: [{targets: ["127.0.0.1:9093"]}]\n'


@pytest.fixture
def cluster():
    with simulated_cluster(nodes=2) as simulated:
        yield simulated


async def finished(cluster, work):
    """Let the cluster's time pass while `work` waits for it."""
    task = asyncio.ensure_future(work)
    while not task.done():
        await asyncio.wait([task], timeout=0.3)
        cluster.settle()
    return task.result()


async def install(cluster, settings=None):
    """Install with these settings, or repeat the installation without options. Return the warnings."""
    settings = settings or Settings(**await installation.installed_settings(cluster.async_client))
    return await finished(cluster, installation.install(cluster.async_client, settings))


async def uninstall(cluster, delete_data=False):
    return await finished(cluster, removal.uninstall(cluster.async_client, delete_data=delete_data))


def names(cluster, kind, namespace=NAMESPACE):
    return {document["metadata"]["name"] for document in cluster.client.list(kind, namespace)}


def edit_config(cluster, change):
    text = cluster.client.get("configmaps", "prometheus", NAMESPACE)["data"]["prometheus.yml"]
    cluster.client.patch("configmaps", "prometheus", {"data": {"prometheus.yml": change(text)}}, NAMESPACE)


def alertmanagers(cluster):
    config = yaml.safe_load(cluster.client.get("configmaps", "prometheus", NAMESPACE)["data"]["prometheus.yml"])
    return config.get("alerting", {}).get("alertmanagers", [])


async def test_a_repeat_keeps_the_receivers_and_restarts_nothing(cluster):
    await install(cluster, NOTIFIED)
    pods = names(cluster, "pods")
    assert await install(cluster) == []
    status = await installation.status(cluster.async_client)
    assert (status.receivers, status.heartbeat) == (("webhook at hooks.test",), "webhook at beat.test")
    assert names(cluster, "pods") == pods


def running_images(cluster):
    specs = [deployment.spec.template.spec for deployment in cluster.client.list(Deployment, NAMESPACE)]
    return {container.image for spec in specs for container in (*spec.init_containers, *spec.containers)}


async def test_a_repeat_keeps_a_users_images_and_updates_the_default_ones(cluster, monkeypatch):
    with monkeypatch.context() as earlier_release:
        earlier_release.setitem(images.DEFAULTS, "grafana_image", "grafana:old")
        await install(cluster, replace(NOTIFIED, grafana_image="grafana:old", alertmanager_image="mirror.test/am:1"))
    await install(cluster)
    assert running_images(cluster) == {images.GRAFANA_IMAGE, images.PROMETHEUS_IMAGE, "mirror.test/am:1"}


async def test_the_images_of_a_release_that_recorded_none_are_told_apart_too(cluster):
    await install(
        cluster, Settings(grafana_image="mirror.test/g:1", prometheus_image="docker.io/prom/prometheus:v3.13.1")
    )
    saved = json.loads(base64.b64decode(cluster.client.get("secrets", RECORD, NAMESPACE)["data"][RECORD_KEY]))
    del saved["images"]
    cluster.client.patch("secrets", RECORD, {"stringData": {RECORD_KEY: json.dumps(saved)}}, NAMESPACE)
    await install(cluster)
    assert running_images(cluster) == {"mirror.test/g:1", images.PROMETHEUS_IMAGE}


async def test_values_in_a_users_section_alerting_stay(cluster):
    await install(cluster, Settings())
    edit_config(cluster, lambda text: f"{text}{OWN_ALERTING}    basic_auth: {{username: no, password: 04711234}}\n")
    assert await install(cluster, NOTIFIED) == []
    text = cluster.client.get("configmaps", "prometheus", NAMESPACE)["data"]["prometheus.yml"]
    assert "username: no password: 04711234" in " ".join(text.split())


async def test_the_documented_drain_evicts_every_pod(cluster):
    await install(cluster, NOTIFIED)
    for node in ("node-1", "node-2"):
        await finished(cluster, drain_node(cluster.async_client, node, force=False, delete_emptydir_data=False))
    assert {pod.spec.node_name for pod in cluster.client.list(Pod, NAMESPACE)} == {""}


async def test_credentials_are_only_in_secrets(cluster):
    await install(cluster, NOTIFIED)
    status = await installation.status(cluster.async_client)
    public = [list(cluster.client.list(kind, NAMESPACE)) for kind in ("configmaps", "deployments", "pods")]
    text = json.dumps([public, status.document(), status.lines(), repr(NOTIFIED)])
    assert [secret for secret in ("hunter2", "T0KEN", "UUID") if secret in text] == []


async def test_without_receivers_no_alertmanager_is_left(cluster):
    await install(cluster, NOTIFIED)
    await install(cluster, Settings())
    containers = [container.name for pod in cluster.client.list(Pod, NAMESPACE) for container in pod.spec.containers]
    assert sorted(containers) == ["grafana", "prometheus"]
    assert names(cluster, "secrets") == {"grafana", "grafana-datasources", "steersman-installation"}
    assert alertmanagers(cluster) == []


async def test_a_users_section_alerting_outlives_every_change_of_the_receivers(cluster):
    await install(cluster, Settings())
    edit_config(cluster, lambda text: text + OWN_ALERTING)
    (own,) = alertmanagers(cluster)
    for settings in (Settings(), NOTIFIED, NOTIFIED, Settings()):
        assert await install(cluster, settings) == []
        assert alertmanagers(cluster).count(own) == 1
        assert len(alertmanagers(cluster)) == 1 + settings.notifications.enabled
    assert (await installation.status(cluster.async_client)).receivers == ("your Alertmanager at 127.0.0.1:9093",)


async def test_other_edits_that_are_overwritten_get_a_warning(cluster):
    await install(cluster, Settings())
    edit_config(cluster, lambda text: f"{text}{OWN_ALERTING}remote_write: [{{url: 'http://store.test'}}]\n")
    containers = [{"name": "prometheus", "args": ["--storage.tsdb.retention.time=1y"]}]
    patch = {"spec": {"template": {"spec": {"containers": containers}}}}
    cluster.client.patch(Deployment, "prometheus", patch, NAMESPACE, format="strategic")
    config_map, deployment = await install(cluster)
    assert "ConfigMap prometheus" in config_map
    assert "args" in deployment


async def test_the_standby_waits_for_its_drained_node_instead_of_joining_prometheus(cluster):
    await install(cluster, NOTIFIED)
    prometheus, standby, _ = (await installation.status(cluster.async_client)).parts
    cluster.client.patch("nodes", standby.node, {"spec": {"unschedulable": True}})
    cluster.client.delete(Pod, standby.pod, NAMESPACE)
    cluster.client.delete(Pod, prometheus.pod, NAMESPACE)
    cluster.settle()
    status = await installation.status(cluster.async_client)
    assert status.ready
    assert f"no message is sent if {prometheus.node} fails" in status.warnings[0]
    cluster.client.patch("nodes", standby.node, {"spec": {"unschedulable": False}})
    cluster.settle()
    status = await installation.status(cluster.async_client)
    assert [part.node for part in status.parts] == [prometheus.node, standby.node, prometheus.node]
    assert status.warnings == ()


async def test_one_node_gets_no_standby_and_a_warning():
    with simulated_cluster(nodes=1) as cluster:
        await install(cluster, NOTIFIED)
        status = await installation.status(cluster.async_client)
        assert [pod.status.phase for pod in cluster.client.list(Pod, NAMESPACE)] == ["Running", "Running"]
    assert status.ready
    assert "no message is sent if node-1 fails" in status.warnings[0]


@pytest.mark.parametrize(("host", "other"), [("node-1", "node-2"), ("node-2", "node-1")])
async def test_the_standby_avoids_the_host_of_an_external_prometheus(cluster, host, other):
    settings = Settings(prometheus_url=f"http://u:p@{host}:9091", notifications=NOTIFIED.notifications, grafana=False)
    await install(cluster, settings)
    await install(cluster)
    status = await installation.status(cluster.async_client)
    assert [(part.name, part.node, part.ready) for part in status.parts] == [("standby", other, True)]
    assert status.autoscaler.url == f"http://{host}:9091"


async def test_the_url_of_an_installation_without_a_record_is_kept(cluster):
    url = "https://me:pa%24s%2F@metrics.test/prometheus"
    await install(cluster, Settings(prometheus_url=url))
    cluster.client.delete("secrets", "steersman-installation", NAMESPACE)
    assert (await installation.installed_settings(cluster.async_client))["prometheus_url"] == url


async def test_a_configuration_that_names_files_is_refused(cluster):
    config = "{route: {receiver: a}, receivers: [{name: a, slack_configs: [{api_url_file: /url}]}], templates: [/t]}"
    with pytest.raises(NotificationError, match="api_url_file, templates"):
        await install(cluster, Settings(notifications=Notifications(own_config=config)))
    assert NAMESPACE not in names(cluster, "namespaces", "")


async def test_uninstall_keeps_the_data_and_the_password_for_the_next_installation(cluster):
    await install(cluster, NOTIFIED)
    before = await installation.status(cluster.async_client)
    for _ in range(2):
        outcome = await uninstall(cluster)
        assert (outcome.kept_claims, outcome.kept_objects) == (["prometheus", "grafana"], [])
    assert await installation.status(cluster.async_client) is None
    assert (names(cluster, "pods"), names(cluster, "secrets")) == (set(), {"grafana"})
    assert NAMESPACE not in names(cluster, "clusterrolebindings", "")
    assert prometheusconnection.NAME not in names(cluster, "secrets", "kube-system")
    await install(cluster)
    assert (await installation.status(cluster.async_client)).password == before.password


async def test_delete_data_removes_the_namespace(cluster):
    await install(cluster, NOTIFIED)
    for name in names(cluster, "persistentvolumes", ""):  # simulated nodes report no data
        cluster.client.patch("persistentvolumes", name, {"metadata": {"annotations": {localvolumes.LAYOUT: "1"}}})
    outcome = await uninstall(cluster, delete_data=True)
    assert NAMESPACE not in names(cluster, "namespaces", "")
    assert len(outcome.warnings) == 2, "each claim's warning says where its data goes"
    assert not any(NAMESPACE in warning or "second claim" in warning for warning in outcome.warnings)
    assert (await uninstall(cluster, delete_data=True)).lines() == ["Monitoring is not installed."]


async def test_delete_data_leaves_what_a_user_added(cluster):
    await install(cluster, Settings())
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "standby"}, "stringData": {"a": "b"}}
    cluster.client.create(secret, namespace=NAMESPACE)
    cluster.client.patch("configmaps", "prometheus-rules", {"data": {"mine.yml": "groups: []"}}, NAMESPACE)
    outcome = await uninstall(cluster, delete_data=True)
    assert outcome.kept_objects == ["configmap/prometheus-rules", "secret/standby"]
    assert (names(cluster, "secrets"), names(cluster, "persistentvolumeclaims")) == ({"standby"}, set())


async def test_uninstall_names_the_autoscalers_that_lose_their_metric(cluster):
    await install(cluster, Settings())
    metric = {
        "type": "Pods",
        "pods": {"metric": {"name": "x"}, "target": {"type": "AverageValue", "averageValue": "1"}},
    }
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    for name, metrics in (("custom", [metric]), ("cpu", [])):
        spec = {"scaleTargetRef": target, "maxReplicas": 2, "metrics": metrics}
        cluster.client.create(
            {
                "apiVersion": "autoscaling/v2",
                "kind": "HorizontalPodAutoscaler",
                "metadata": {"name": name},
                "spec": spec,
            }
        )
    assert (await uninstall(cluster)).warnings[0].endswith(": default/custom")


async def test_deleting_the_namespace_disconnects_the_autoscaler(cluster):
    await install(cluster, Settings())
    assert prometheusconnection.NAME in names(cluster, "secrets", "kube-system")
    cluster.client.delete("namespaces", NAMESPACE)
    cluster.settle()
    assert prometheusconnection.NAME not in names(cluster, "secrets", "kube-system")


async def test_a_connection_that_a_user_changed_is_neither_reset_nor_deleted(cluster):
    await install(cluster, Settings())
    patch = {"data": {"url": base64.b64encode(b"http://mine.test:9090").decode()}}
    cluster.client.patch("secrets", prometheusconnection.NAME, patch, "kube-system")
    assert "did not set" in (await install(cluster))[0]
    await uninstall(cluster, delete_data=True)
    assert cluster.client.get("secrets", prometheusconnection.NAME, "kube-system")["data"] == patch["data"]


@pytest.mark.parametrize(
    ("given", "connected"),
    [
        ("http://me:p%40ss@thanos.default:9090/query", "http://me:p%40ss@thanos.default.svc:9090/query"),
        ("http://thanos.default", "http://thanos.default.svc"),
        ("http://thanos.test:9090", "http://thanos.test:9090"),
    ],
)
async def test_the_autoscaler_gets_the_service_that_grafana_reaches_by_a_short_name(cluster, given, connected):
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "thanos"}, "spec": {"ports": [{"port": 80}]}}
    cluster.client.create(service, namespace="default")
    await install(cluster, Settings(prometheus_url=given))
    secret = cluster.client.get("secrets", prometheusconnection.NAME, "kube-system")
    assert base64.b64decode(secret["data"]["url"]).decode() == connected
