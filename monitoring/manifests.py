"""Builds the objects that run Prometheus and Grafana in a cluster, from `cluster.yaml` and the files beside it."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from urllib.parse import unquote, urlsplit

import yaml

from monitoring.prometheus import configuration
from steersman import quantity
from steersman.document import Document

DIRECTORY: Final = Path(__file__).parent
NAMESPACE: Final = "steersman-monitoring"
GRAFANA_IMAGE: Final = "docker.io/grafana/grafana:13.2.3"
PROMETHEUS_IMAGE: Final = "docker.io/prom/prometheus:v3.13.1"
SCRAPE_INTERVAL: Final = "15s"
RETAINED_SHARE: Final = 0.8  # the fraction of the volume for retained data; compaction needs the rest
CREDENTIALS: Final = "/var/run/secrets/kubernetes.io/serviceaccount"


@dataclass(frozen=True, slots=True)
class Settings:
    """The installation's options. With `prometheus_url`, Grafana reads that Prometheus and none is installed."""

    grafana_image: str = GRAFANA_IMAGE
    prometheus_image: str = PROMETHEUS_IMAGE
    prometheus_url: str = ""
    storage: str = "5Gi"
    service_type: str = "LoadBalancer"


def documents(settings: Settings) -> list[Document]:
    """Every object except the Secret with Grafana's password, in the order in which to apply them."""
    objects = {
        (document["kind"], document["metadata"]["name"]): document
        for document in yaml.safe_load_all((DIRECTORY / "cluster.yaml").read_text())
    }
    namespace = objects.pop(("Namespace", NAMESPACE))
    files = _grafana_files(settings.prometheus_url or f"http://prometheus.{NAMESPACE}.svc:9090")
    _complete(objects["Deployment", "grafana"], settings.grafana_image, files)
    objects["Service", "grafana"]["spec"]["type"] = settings.service_type
    if settings.prometheus_url:
        grafana = [document for (_, name), document in objects.items() if name == "grafana"]
        return [namespace, objects["PriorityClass", NAMESPACE], *files, *grafana]
    _prefer_node_of("prometheus", objects["Deployment", "grafana"])
    _prefer_node_of("grafana", objects["Deployment", "prometheus"])
    prometheus_files = _prometheus_files(_major_version(settings.prometheus_image))
    container = _complete(objects["Deployment", "prometheus"], settings.prometheus_image, prometheus_files)
    retained = int(float(quantity.parse(settings.storage)) * RETAINED_SHARE)
    container["args"].append(f"--storage.tsdb.retention.size={retained}B")
    objects["PersistentVolumeClaim", "prometheus"]["spec"]["resources"]["requests"]["storage"] = settings.storage
    return [namespace, *files, *prometheus_files, *objects.values()]


def _complete(deployment: Document, image: str, files: list[Document]) -> Document:
    """Set a Deployment's image, make it restart when its files change, and return its container."""
    template = deployment["spec"]["template"]
    checksum = hashlib.sha256(json.dumps(files).encode()).hexdigest()[:16]
    template["metadata"]["annotations"] = {"checksum/config": checksum}
    template["spec"]["containers"][0]["image"] = image
    return template["spec"]["containers"][0]


def _prefer_node_of(name: str, deployment: Document) -> None:
    """Have a Deployment's pod, and thus its local volume, join another one, so that only one node matters.

    A required affinity would keep the pod from starting if the two volumes are already on different nodes.
    """
    term = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app.kubernetes.io/name": name}}}
    preference = {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "podAffinityTerm": term}]}
    deployment["spec"]["template"]["spec"]["affinity"] = {"podAffinity": preference}


def _major_version(image: str) -> int:
    """Read Prometheus' major version from its image's tag. Tags such as `latest` count as version 3."""
    tag = image.partition("@")[0].rpartition("/")[2].partition(":")[2]
    return 2 if tag.removeprefix("v").partition(".")[0] == "2" else 3


def _grafana_files(prometheus_url: str) -> list[Document]:
    provisioning = DIRECTORY / "grafana" / "provisioning"
    sources = yaml.safe_load((provisioning / "datasources" / "steersman.yaml").read_text())
    address = urlsplit(prometheus_url)
    source = {"url": address._replace(netloc=address.netloc.rpartition("@")[2]).geturl()}
    if address.username:
        source |= {"basicAuthUser": unquote(address.username)}
        password = _literal(unquote(address.password or ""))
        sources["datasources"][0] |= {"basicAuth": True, "secureJsonData": {"basicAuthPassword": password}}
    sources["datasources"][0] |= {key: _literal(value) for key, value in source.items()}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "grafana-datasources"}}
    return [
        {**secret, "stringData": {"steersman.yaml": yaml.safe_dump(sources)}},
        _config_map("grafana-providers", _read((provisioning / "dashboards").glob("*.yaml"))),
        _config_map("grafana-dashboards", _read((DIRECTORY / "grafana" / "dashboards").glob("*.json"))),
    ]


def _literal(text: str) -> str:
    """Escape a value for a provisioning file, in which Grafana expands environment variables."""
    return text.replace("$", "$$")


def _prometheus_files(major_version: int) -> list[Document]:
    """Return Prometheus' ConfigMaps. The configuration for hosts is adapted to a pod and its service account."""
    text = configuration.render(SCRAPE_INTERVAL, major_version)
    config = yaml.safe_load(text.replace("kubernetes:6443", "kubernetes.default.svc:443"))
    config["rule_files"] = ["/etc/prometheus-rules/*.yml"]
    for job in config["scrape_configs"]:
        for client in (job, *job.get("http_sd_configs", ())):
            if "tls_config" in client:
                client["tls_config"] = {"ca_file": f"{CREDENTIALS}/ca.crt"}
                # In service discovery, Prometheus 2 has no default for the type.
                client["authorization"] = {"type": "Bearer", "credentials_file": f"{CREDENTIALS}/token"}
    return [
        _config_map("prometheus", {"prometheus.yml": yaml.safe_dump(config, sort_keys=False)}),
        _config_map("prometheus-rules", _read((configuration.DIRECTORY / "rules").glob("*.yml"))),
    ]


def _config_map(name: str, data: dict[str, str]) -> Document:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data}


def _read(files: Iterable[Path]) -> dict[str, str]:
    return {file.name: file.read_text(encoding="utf-8") for file in sorted(files)}
