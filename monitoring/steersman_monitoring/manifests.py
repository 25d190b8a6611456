"""Builds the objects of an installation, from `cluster.yaml`, `notifications.yaml` and the files beside them."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import unquote, urlsplit

import yaml

from steersman import quantity
from steersman.document import Document
from steersman_common.wellknown import APP_NAME_LABEL, DEFAULT_CONTAINER, HOSTNAME
from steersman_monitoring import images, publication, standby, verbatim
from steersman_monitoring.alertmanager import configuration as alertmanager
from steersman_monitoring.alertmanager import failures, versions
from steersman_monitoring.images import ALERTMANAGER_IMAGE, GRAFANA_IMAGE, PROMETHEUS_IMAGE
from steersman_monitoring.prometheus import configuration
from steersman_monitoring.settings import (
    INSTALLED_URL,
    NAMESPACE,
    Settings,
    record,
    secret,
)

__all__ = ["ALERTMANAGER_IMAGE", "GRAFANA_IMAGE", "NAMESPACE", "PROMETHEUS_IMAGE", "Settings"]

DIRECTORY: Final = Path(__file__).parent
SCRAPE_INTERVAL: Final = "15s"
RETAINED_SHARE: Final = 0.8  # the fraction of the volume for retained data; compaction needs the rest
CREDENTIALS: Final = "/var/run/secrets/kubernetes.io/serviceaccount"
CHECKSUM: Final = "checksum/config"
ALERTMANAGER_CONFIG: Final = "steersman-alertmanager"  # a user's own Secret may have the plain name
ALERTMANAGER_STORAGE: Final = "/data/alertmanager"
STANDBY_STORAGE: Final = "/tmp/alertmanager"  # noqa: S108 - in the container, so each start has an empty notification log


class Key(NamedTuple):
    """The identity of an installation's object."""

    kind: str
    name: str

    @classmethod
    def of(cls, document: Document) -> Key:
        return cls(document["kind"], document["metadata"]["name"])

    def __str__(self) -> str:
        return f"{self.kind.lower()}/{self.name}"


def documents(settings: Settings, own_alerting: dict[str, Any] | None = None) -> list[Document]:
    """Every object except Grafana's password and the standby, in the order in which to apply them.

    `own_alerting` is what a user has added to the section `alerting` of Prometheus' configuration.
    """
    fixed = {Key.of(document): document for document in yaml.safe_load_all((DIRECTORY / "cluster.yaml").read_text())}
    objects = [fixed[Key("Namespace", NAMESPACE)], record(settings), fixed[Key("PriorityClass", NAMESPACE)]]
    if settings.notifications.enabled:
        objects.append(_alertmanager_secret(settings))
    if settings.has_standby or not settings.prometheus_url:
        kinds = ("ServiceAccount", "ClusterRole", "ClusterRoleBinding")
        objects += [document for key, document in fixed.items() if key.kind in kinds]
    if not settings.prometheus_url:
        parts = {key.kind: document for key, document in fixed.items() if key.name == "prometheus"}
        objects += _prometheus(settings, parts, own_alerting or {})
    if settings.grafana:
        objects += _grafana(settings, {key.kind: document for key, document in fixed.items() if key.name == "grafana"})
    return objects


def standby_documents(settings: Settings, placement: standby.Placement) -> list[Document]:
    """The standby's objects. Beside an installed Prometheus it would die with it, so it needs another node."""
    _, _, policy, deployment = _notification_parts()
    files = secret(standby.NAME, standby.files(settings, _prometheus_config(settings), placement.primary_node))
    _complete(deployment, settings.prometheus_image, [files])
    _add_alertmanager(deployment, settings, STANDBY_STORAGE)
    deployment["spec"]["replicas"] = 1 if placement.has_other_node or settings.prometheus_url else 0
    if placement.primary_node and placement.has_other_node:
        elsewhere = {"matchFields": [{"key": "metadata.name", "operator": "NotIn", "values": [placement.primary_node]}]}
        required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [elsewhere]}}
        deployment["spec"]["template"]["spec"]["affinity"] = {"nodeAffinity": required}
    return [files, policy, deployment]


def all_keys() -> list[Key]:
    """The objects that any settings can create, except for the namespace and Grafana's password."""
    settings = Settings(notifications=alertmanager.Notifications(heartbeat_url="http://localhost"), host="localhost")
    _, *objects = documents(settings)
    return [Key.of(document) for document in (*objects, *standby_documents(settings, standby.Placement()))]


def checksum(files: object) -> str:
    """Return the value of an annotation that restarts a pod when its files change."""
    return hashlib.sha256(json.dumps(files).encode()).hexdigest()[:16]


def prometheus_files(config: dict[str, Any], rules: dict[str, str]) -> list[Document]:
    """Return Prometheus' ConfigMaps."""
    return [
        _config_map("prometheus", {"prometheus.yml": verbatim.dump(config)}),
        _config_map("prometheus-rules", dict(sorted(rules.items()))),
    ]


def _prometheus(settings: Settings, parts: dict[str, Document], own_alerting: dict[str, Any]) -> list[Document]:
    deployment, service, claim = parts["Deployment"], parts["Service"], parts["PersistentVolumeClaim"]
    config = _prometheus_config(settings)
    rules = _read((configuration.DIRECTORY / "rules").glob("*.yml"))
    alerting = dict(own_alerting)
    if settings.notifications.enabled:
        alerting["alertmanagers"] = [*alertmanager.alerting()["alertmanagers"], *alerting.get("alertmanagers", ())]
        config["scrape_configs"] += failures.scrape_jobs(settings.notifications)
        _keep_only_silences(deployment, _add_alertmanager(deployment, settings, ALERTMANAGER_STORAGE))
        service["spec"]["ports"].append({"name": "alertmanager", "port": alertmanager.PORT})
        # Grafana and the autoscaler need no Alertmanager. The standby must reach a Prometheus whose agent has died.
        service["spec"]["publishNotReadyAddresses"] = True
    # The first checksum leaves out `alerting`, so that it shows whether a user has edited anything else.
    container = _complete(deployment, settings.prometheus_image, prometheus_files(config, rules))
    if alerting:
        config["alerting"] = alerting
        _annotate(deployment, "checksum/alerting", checksum(verbatim.dump(alerting)))
    retained = int(float(quantity.parse(settings.storage)) * RETAINED_SHARE)
    container["args"].append(f"--storage.tsdb.retention.size={retained}B")
    claim["spec"]["resources"]["requests"]["storage"] = settings.storage
    _prefer_node_of("grafana", deployment)
    return [*prometheus_files(config, rules), parts["NetworkPolicy"], claim, service, deployment]


def _grafana(settings: Settings, parts: dict[str, Document]) -> list[Document]:
    files = _grafana_files(settings.prometheus_url or INSTALLED_URL)
    container = _complete(parts["Deployment"], settings.grafana_image, files)
    parts["Service"]["spec"]["type"] = settings.service_type
    if not settings.prometheus_url:
        _prefer_node_of("prometheus", parts["Deployment"])
    if not settings.host:
        return [*files, *parts.values()]
    container["env"].append({"name": "GF_SERVER_ROOT_URL", "value": f"https://{settings.host}/"})
    if settings.service_type == "ClusterIP":  # otherwise the owner also wants to log in over HTTP
        container["env"].append({"name": "GF_SECURITY_COOKIE_SECURE", "value": "true"})
    return [*files, *parts.values(), publication.ingress(settings.host)]


def _alertmanager_secret(settings: Settings) -> Document:
    return secret(ALERTMANAGER_CONFIG, {"alertmanager.yml": alertmanager.render(settings.notifications)})


def _notification_parts() -> list[Document]:
    return list(yaml.safe_load_all((DIRECTORY / "notifications.yaml").read_text()))


def _add_alertmanager(deployment: Document, settings: Settings, storage: str) -> Document:
    """Run Alertmanager in a Prometheus' pod, restart it whenever Prometheus exits, and return its container."""
    container = _notification_parts()[0]
    container["image"] = settings.alertmanager_image
    container["args"] += (f"--storage.path={storage}", *versions.flags(settings.alertmanager_version))
    pod = deployment["spec"]["template"]["spec"]
    pod["containers"][0]["args"] += alertmanager.PROMETHEUS_FLAGS
    always = {"action": "RestartAllContainers", "exitCodes": {"operator": "NotIn", "values": []}}
    pod["containers"][0] |= {"restartPolicy": "Always", "restartPolicyRules": [always]}
    pod["containers"].append(container)
    pod["volumes"].append({"name": "alertmanager", "secret": {"secretName": ALERTMANAGER_CONFIG}})
    _annotate(deployment, "checksum/alertmanager", checksum(_alertmanager_secret(settings)))
    _annotate(deployment, DEFAULT_CONTAINER, "prometheus")
    return container


def _keep_only_silences(deployment: Document, container: Document) -> None:
    """Put an Alertmanager's storage on Prometheus' volume, and delete its notification log before each start."""
    forget = _notification_parts()[1]
    forget["image"] = container["image"]
    forget["command"].append(f"{ALERTMANAGER_STORAGE}/{alertmanager.NOTIFICATION_LOG}")
    container["volumeMounts"] += forget["volumeMounts"]
    deployment["spec"]["template"]["spec"]["initContainers"] = [forget]


def _complete(deployment: Document, image: str, files: list[Document]) -> Document:
    """Set a Deployment's image, make it restart when its files change, and return its container."""
    _annotate(deployment, CHECKSUM, checksum(files))
    container = deployment["spec"]["template"]["spec"]["containers"][0]
    container["image"] = image
    return container


def _annotate(deployment: Document, name: str, value: str) -> None:
    deployment["spec"]["template"]["metadata"].setdefault("annotations", {})[name] = value


def _prefer_node_of(name: str, deployment: Document) -> None:
    """Have a Deployment's pod, and thus its local volume, join another one, so that only one node matters.

    A required affinity would keep the pod from starting if the two volumes are already on different nodes.
    """
    term = {"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": {APP_NAME_LABEL: name}}}
    preference = {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "podAffinityTerm": term}]}
    deployment["spec"]["template"]["spec"]["affinity"] = {"podAffinity": preference}


def _major_version(image: str) -> int:
    """Read Prometheus' major version from its image's tag. Tags such as `latest` count as version 3."""
    return 2 if images.tag(image).removeprefix("v").partition(".")[0] == "2" else 3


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
    data_sources = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "grafana-datasources"}}
    return [
        {**data_sources, "stringData": {"steersman.yaml": yaml.safe_dump(sources)}},
        _config_map("grafana-providers", _read((provisioning / "dashboards").glob("*.yaml"))),
        _config_map("grafana-dashboards", _read((DIRECTORY / "grafana" / "dashboards").glob("*.json"))),
    ]


def _literal(text: str) -> str:
    """Escape a value for a provisioning file, in which Grafana expands environment variables."""
    return text.replace("$", "$$")


def _prometheus_config(settings: Settings) -> dict[str, Any]:
    """Adapt the configuration for hosts to a pod and its service account."""
    text = configuration.render(SCRAPE_INTERVAL, _major_version(settings.prometheus_image))
    config = yaml.safe_load(text.replace("kubernetes:6443", "kubernetes.default.svc:443"))
    config["rule_files"] = ["/etc/prometheus-rules/*.yml"]
    for job in config["scrape_configs"]:
        for client in (job, *job.get("http_sd_configs", ())):
            if "tls_config" in client:
                client["tls_config"] = {"ca_file": f"{CREDENTIALS}/ca.crt"}
                # In service discovery, Prometheus 2 has no default for the type.
                client["authorization"] = {"type": "Bearer", "credentials_file": f"{CREDENTIALS}/token"}
    return config


def _config_map(name: str, data: dict[str, str]) -> Document:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data}


def _read(files: Iterable[Path]) -> dict[str, str]:
    return {file.name: file.read_text(encoding="utf-8") for file in sorted(files)}
