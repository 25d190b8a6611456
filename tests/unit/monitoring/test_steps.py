"""What the Ansible role's step does to a cluster, and what it gives the monitoring host."""

import pytest
import yaml

from steersman.testing import simulated_cluster
from steersman_monitoring import host, installation, steps
from steersman_monitoring.alertmanager.integration import NotificationError
from steersman_monitoring.settings import NAMESPACE, Settings

CONFIG = "# A comment\nscrape_configs: []\n"
HOOK = "https://hooks.test/T0KEN-12345"
INVALID = (
    ({"notify": [{"url": HOOK}]}, "must be a URL or a list of URLs"),
    ({"notify": ["none", HOOK]}, "cannot be given with a URL"),
    ({"heartbeat_url": [HOOK]}, "must be one URL"),
    ({"alertmanager_config": {"route": {}}}, "must be the path of a file"),
    ({"alertmanager_config": "/nonexistent/own.yml"}, "cannot read /nonexistent/own.yml"),
)
UNSET = {"notify": [], "alertmanager_config": "", "heartbeat_url": ""}


@pytest.fixture
def client():
    with simulated_cluster(nodes=2) as simulated:
        yield simulated.async_client


async def run(client, **variables):
    request = {"name": "watcher", "address": "192.0.2.9", "prometheus_config": CONFIG, "password": "", "check": False}
    return await steps.install(client, {**request, **UNSET, **variables})


@pytest.mark.release
async def test_without_receivers_the_autoscaler_is_connected_and_no_pod_runs(client):
    files = await run(client)
    assert (files["prometheus_config"], files["alertmanager_config"]) == (CONFIG, "")
    assert (await installation.status(client)).autoscaler.url == "http://192.0.2.9:9091"
    assert list(await client.list("deployments", NAMESPACE)) == []


@pytest.mark.release
async def test_link_follows_the_host_until_a_user_sets_another_url(client):
    async def url():
        return (await client.get("namespaces", NAMESPACE))["metadata"]["annotations"][steps.GRAFANA_URL]

    await run(client)
    await steps.link(client, "http://192.0.2.8:3000")
    await steps.link(client, "http://192.0.2.9:3000")
    await run(client)
    assert await url() == "http://192.0.2.9:3000"

    own = {"metadata": {"annotations": {steps.GRAFANA_URL: "https://grafana.test"}}}
    await client.patch("namespaces", NAMESPACE, own, format="merge")
    await steps.link(client, "http://192.0.2.9:3000")
    assert await url() == "https://grafana.test"


async def test_a_repeat_without_variables_keeps_the_receivers_and_the_password(client):
    first = await run(client, notify=HOOK)
    assert HOOK in first["alertmanager_config"]
    assert first["changed"]
    assert await run(client) == {**first, "changed": False}


@pytest.mark.release
async def test_the_receivers_follow_monitoring_to_another_host(client):
    await run(client, notify=[HOOK])
    assert HOOK in (await run(client, name="other", address="fd00::9"))["alertmanager_config"]
    assert (await installation.status(client)).autoscaler.url == "http://[fd00::9]:9091"


@pytest.mark.release
async def test_check_mode_changes_nothing(client):
    assert (await run(client, notify=HOOK, check=True))["changed"]
    assert await installation.status(client) is None


@pytest.mark.release
async def test_a_users_alertmanager_stays(client):
    own = {"static_configs": [{"targets": ["localhost:9093"]}]}
    files = await run(client, notify=HOOK, prometheus_config=yaml.safe_dump({"alerting": {"alertmanagers": [own]}}))
    ours, kept = yaml.safe_load(files["prometheus_config"])["alerting"]["alertmanagers"]
    assert ours["static_configs"][0]["targets"] == [host.ALERTMANAGER_ADDRESS]
    assert kept == own
    assert "Watchdog" in files["warnings"][0]


@pytest.mark.release
@pytest.mark.parametrize("url", ["", "http://prometheus.test:9090"])
async def test_an_installation_with_another_prometheus_is_left_alone(client, url):
    await installation.install(client, Settings(prometheus_url=url))
    before = await installation.installed_settings(client)
    assert not (await run(client))["changed"]
    with pytest.raises(NotificationError, match="another Prometheus"):
        await run(client, notify=HOOK)
    assert await installation.installed_settings(client) == before


@pytest.mark.release
async def test_an_invalid_variable_changes_nothing(client):
    for variables, message in INVALID:
        with pytest.raises(NotificationError, match=message):
            await run(client, **variables)
    assert await installation.status(client) is None


@pytest.mark.release
async def test_a_host_whose_alertmanager_is_too_old_for_a_receiver_changes_nothing(client):
    with pytest.raises(NotificationError, match=r"Teams needs Alertmanager 0\.28 or later, but the version is 0\.25"):
        await run(client, notify="teams+https://a.test/x", alertmanager_version="alertmanager, version 0.25.0")
    assert await installation.status(client) is None


@pytest.mark.release
async def test_values_in_a_users_prometheus_configuration_stay(client):
    files = await run(client, notify=HOOK, prometheus_config="remote_write: [{basic_auth: {password: 04711234}}]")
    assert "password: 04711234" in files["prometheus_config"]
