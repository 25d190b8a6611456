"""The warnings for a Service, an Ingress or a Job, with Kubernetes' messages."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from steersman_control.registry import prepare_create

PORTS = [{"port": 80}]
BACKEND = {"service": {"name": "web", "port": {"number": 80}}}
TEMPLATE = {"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "busybox"}]}}
MANY = {"completionMode": "Indexed", "completions": 100_001, "parallelism": 10_001, "template": TEMPLATE}


def written(api_version: str, kind: str, spec: dict[str, Any], **annotations: str) -> dict[str, Any]:
    notes = {name.replace("__", "/").replace("_", "."): value for name, value in annotations.items()}
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": "a", "annotations": notes}, "spec": spec}


@pytest.mark.parametrize(
    ("document", "warning"),
    [
        (written("v1", "Service", {"ports": PORTS, "externalIPs": ["192.0.2.7"]}), "spec.externalIPs is deprecated"),
        (
            written("v1", "Service", {"ports": PORTS, "clusterIP": "None", "sessionAffinity": "ClientIP"}),
            "spec.SessionAffinity is ignored for headless services",
        ),
        (
            written("v1", "Service", {"ports": PORTS, "externalName": "example.com"}),
            'spec.externalName is ignored when spec.type is not "ExternalName"',
        ),
        (
            written(
                "networking.k8s.io/v1", "Ingress", {"defaultBackend": BACKEND}, kubernetes_io__ingress_class="nginx"
            ),
            "annotation \"kubernetes.io/ingress.class\" is deprecated, please use 'spec.ingressClassName' instead",
        ),
        (written("batch/v1", "Job", MANY), "spec: In Indexed Jobs with a number of completions higher than 10^5"),
        (
            written("batch/v1", "CronJob", {"schedule": "0 0 * * *", "jobTemplate": {"spec": MANY}}),
            "spec.jobTemplate.spec: In Indexed Jobs",
        ),
    ],
    ids=lambda value: value["kind"] if isinstance(value, dict) else "",
)
def test_what_has_no_effect_or_is_deprecated_gets_a_warning(
    client: Any, document: dict[str, Any], warning: str
) -> None:
    resource, decoded, _ = client.decode(copy.deepcopy(document))
    warnings = prepare_create(resource, decoded, client.context)
    assert [one for one in warnings if one.startswith(warning)], warnings
