"""The objects of `steer monitoring install`."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Any

import msgspec
import pytest
import yaml

from steersman_control.registry import REGISTRY, STRICT
from steersman_monitoring.manifests import CREDENTIALS, Settings, documents
from steersman_monitoring.prometheus import configuration


def by_name(settings: Settings) -> dict[str, Any]:
    return {f"{one['kind']}/{one['metadata']['name']}": one for one in documents(settings)}


def test_every_field_is_known_to_the_api_and_every_volume_exists() -> None:
    for settings in (Settings(), Settings(prometheus_url="http://elsewhere:9090")):
        objects = by_name(settings)
        for document in objects.values():
            assert REGISTRY.decode(msgspec.json.encode(document), STRICT)[2] == []
        deployments = [one for one in objects.values() if one["kind"] == "Deployment"]
        assert len(deployments) == (1 if settings.prometheus_url else 2)
        kinds = {"configMap": "ConfigMap", "secret": "Secret", "persistentVolumeClaim": "PersistentVolumeClaim"}
        for volume in (volume for one in deployments for volume in one["spec"]["template"]["spec"]["volumes"]):
            (source,) = kinds.keys() & volume.keys()
            assert f"{kinds[source]}/{next(iter(volume[source].values()))}" in objects


def test_credentials_move_from_the_url_to_the_data_source_and_are_not_expanded() -> None:
    objects = by_name(Settings(prometheus_url="https://me:pa%24s@metrics.test/prometheus"))
    (source,) = yaml.safe_load(objects["Secret/grafana-datasources"]["stringData"]["steersman.yaml"])["datasources"]
    assert (source["url"], source["basicAuthUser"]) == ("https://metrics.test/prometheus", "me")
    assert source["secureJsonData"] == {"basicAuthPassword": "pa$$s"}


def test_only_prometheus_3_gets_a_fallback_protocol() -> None:
    def jobs(version: int) -> list[str]:
        scrapes = yaml.safe_load(configuration.render("15s", version))["scrape_configs"]
        return [job["job_name"] for job in scrapes if "fallback_scrape_protocol" in job]

    assert (jobs(2), jobs(3)) == ([], ["pods", "services"])


def test_the_pods_configuration_is_valid_and_uses_its_service_account(tmp_path: Path) -> None:
    text = by_name(Settings())["ConfigMap/prometheus"]["data"]["prometheus.yml"]
    assert "pki/" not in text
    assert f"{CREDENTIALS}/token" in text
    (tmp_path / "prometheus.yml").write_text(text.replace("fallback_scrape_protocol", "# only in version 3"))
    command = ["promtool", "check", "config", "--syntax-only", str(tmp_path / "prometheus.yml")]
    checked = subprocess.run(command, capture_output=True, text=True, check=False)
    assert checked.returncode == 0, checked.stdout + checked.stderr


@pytest.mark.parametrize(
    ("image", "version"),
    [
        ("prom/prometheus:v2.55.1", 2),
        ("registry.test:2000/prometheus:2.42@sha256:abc", 2),
        ("registry.test:2/prometheus", 3),
        ("prometheus:2026-01", 3),
        ("prom/prometheus:v3.2.1", 3),
    ],
)
def test_the_images_tag_selects_the_configuration(image: str, version: int) -> None:
    text = by_name(Settings(prometheus_image=image))["ConfigMap/prometheus"]["data"]["prometheus.yml"]
    assert ("fallback_scrape_protocol" in text) == (version == 3)


def test_discovery_names_the_type_of_its_token() -> None:
    config = yaml.safe_load(by_name(Settings())["ConfigMap/prometheus"]["data"]["prometheus.yml"])
    discoveries = [discovery for job in config["scrape_configs"] for discovery in job.get("http_sd_configs", ())]
    assert {discovery["authorization"]["type"] for discovery in discoveries} == {"Bearer"}
