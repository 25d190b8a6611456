"""The options of an installation, and the Secret in which the cluster remembers them for the next one."""

from __future__ import annotations

import base64
import json
from dataclasses import asdict, dataclass, field
from typing import Any, Final
from urllib.parse import quote, urlsplit

import yaml

from steersman.client import AsyncClient
from steersman.document import Document
from steersman_common.notfound import ignoring, or_none
from steersman_monitoring import images, publication
from steersman_monitoring.alertmanager import versions
from steersman_monitoring.alertmanager.configuration import Notifications
from steersman_monitoring.images import ALERTMANAGER_IMAGE, GRAFANA_IMAGE, PROMETHEUS_IMAGE

NAMESPACE: Final = "steersman-monitoring"
INSTALLED_URL: Final = f"http://prometheus.{NAMESPACE}.svc:9090"
RECORD: Final = "steersman-installation"
RECORD_KEY: Final = "settings.json"
FIELD_MANAGER: Final = "steer-monitoring"


@dataclass(frozen=True, slots=True)
class Settings:
    """The installation's options.

    Attributes:
        prometheus_url: a Prometheus to use instead of installing one. It may contain USER:PASSWORD.
        prometheus_host: the name of that Prometheus' host, for messages. The standby avoids a node of this name.
        grafana: False if Grafana runs outside the cluster.
        mistagged_image: an image of Alertmanager that has turned out to be older than its tag.
        host: the host name under which Grafana is published, if any.
    """

    grafana_image: str = GRAFANA_IMAGE
    prometheus_image: str = PROMETHEUS_IMAGE
    prometheus_url: str = field(default="", repr=False)
    storage: str = "5Gi"
    service_type: str = "ClusterIP"
    alertmanager_image: str = ALERTMANAGER_IMAGE
    notifications: Notifications = field(default_factory=Notifications)
    prometheus_host: str = ""
    grafana: bool = True
    mistagged_image: str = ""
    host: str = ""

    @property
    def has_standby(self) -> bool:
        """Whether a standby has work. Without receivers, a heartbeat that stops is what reports Prometheus' death."""
        return self.notifications.enabled if self.prometheus_url else self.notifications.has_receivers

    @property
    def alertmanager_version(self) -> versions.Version | None:
        """The version that the image's tag shows."""
        if self.alertmanager_image == self.mistagged_image:
            return None
        return versions.parse(images.tag(self.alertmanager_image))


def secret(name: str, files: dict[str, str]) -> Document:
    """Return a Secret with these files."""
    data = {key: base64.b64encode(text.encode()).decode() for key, text in files.items()}
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data}


def record(settings: Settings) -> Document:
    """Return the Secret with the settings that other objects do not show. Default images are left out, to follow the release."""
    chosen = {name: getattr(settings, name) for name in images.DEFAULTS}
    remembered = {
        "prometheus_url": settings.prometheus_url,
        "prometheus_host": settings.prometheus_host,
        "grafana": settings.grafana,
        "notifications": asdict(settings.notifications),
        "mistagged_image": settings.mistagged_image,
        "images": {name: image for name, image in chosen.items() if image != images.DEFAULTS[name]},
    }
    return secret(RECORD, {RECORD_KEY: json.dumps(remembered)})


async def recorded(client: AsyncClient) -> dict[str, Any]:
    """Return the fields of Settings that `record` saved, or nothing if there is no record. Raises ApiError."""
    text = await _read_secret(client, RECORD, RECORD_KEY)
    if not text:
        return {}
    saved = json.loads(text)
    notifications = saved["notifications"]
    return {
        **(saved["images"] if "images" in saved else await _unrecorded_images(client)),
        "prometheus_url": saved["prometheus_url"],
        "prometheus_host": saved["prometheus_host"],
        "grafana": saved["grafana"],
        "mistagged_image": saved.get("mistagged_image", ""),
        "notifications": Notifications(
            tuple(notifications["urls"]), notifications["heartbeat_url"], notifications["own_config"]
        ),
    }


async def installed_settings(client: AsyncClient) -> dict[str, Any]:
    """Return the fields of Settings that an installation has unless they are given. Raises ApiError."""
    settings = await recorded(client)
    if not settings:
        settings |= await _unrecorded_images(client)
        if url := await _data_source_url(client):
            settings["prometheus_url"] = url
    for claim in await client.list("persistentvolumeclaims", NAMESPACE, fields="metadata.name=prometheus"):
        settings["storage"] = claim["spec"]["resources"]["requests"]["storage"]
    if service := await or_none(client.get("services", "grafana", NAMESPACE)):
        settings["service_type"] = service["spec"]["type"]
    elif await _is_lab(client):
        settings["service_type"] = "LoadBalancer"
    if ingress := await or_none(client.get("ingresses", publication.INGRESS, NAMESPACE)):
        settings["host"] = publication.host_of(ingress)
    return settings


async def _is_lab(client: AsyncClient) -> bool:
    """Only its owner's machine reaches a lab's addresses. A simulated cluster has no status."""
    with ignoring("MethodNotAllowed"):
        return (await client.cluster_status()).in_lab
    return False


async def _unrecorded_images(client: AsyncClient) -> dict[str, str]:
    """Return the images that a user gave to a release that did not record them, from the Deployments."""
    own = {}
    for deployment in await client.list("deployments", NAMESPACE):
        if deployment["metadata"]["name"] in ("grafana", "prometheus", "standby"):
            for container in deployment["spec"]["template"]["spec"]["containers"]:
                name = f"{container['name']}_image"
                if name in images.DEFAULTS and container["image"] not in images.UNRECORDED_DEFAULTS:
                    own[name] = container["image"]
    return own


async def _data_source_url(client: AsyncClient) -> str:
    """Return the `prometheus_url` of an installation that has no record, from Grafana's data source."""
    text = await _read_secret(client, "grafana-datasources", "steersman.yaml")
    try:
        source = yaml.safe_load(text.replace("$$", "$"))["datasources"][0]
        address = urlsplit(source["url"])
    except (yaml.YAMLError, LookupError, TypeError, ValueError):
        return ""
    if source.get("basicAuthUser"):
        password = source.get("secureJsonData", {}).get("basicAuthPassword", "")
        login = f"{quote(str(source['basicAuthUser']), safe='')}:{quote(str(password), safe='')}"
        address = address._replace(netloc=f"{login}@{address.netloc}")
    return "" if address.geturl() == INSTALLED_URL else address.geturl()


async def _read_secret(client: AsyncClient, name: str, key: str) -> str:
    document = await or_none(client.get("secrets", name, NAMESPACE))
    return base64.b64decode((document or {}).get("data", {}).get(key, "")).decode()
