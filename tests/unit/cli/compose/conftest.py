"""Converts Compose files, and picks parts of the result."""

import json

from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import Project
from steersman_common.pods.containeroptions import CONTAINER_OPTIONS


def converted(services, local=True, **more):
    full = {name: {"image": "x", **service} for name, service in services.items()}
    for service in full.values():
        if "network_mode" not in service:
            service.setdefault("networks", {"default": None})
    return convert(Project("shop", {"name": "shop", "services": full, **more}, ()), local=local)


def one(kind, made, name=None):
    (found,) = [
        document
        for document in made.documents
        if document["kind"] == kind and name in (None, document["metadata"]["name"])
    ]
    return found


def template_of(made, service):
    return made.services[service][-1]["spec"]["template"]


def options_of(made, service):
    return json.loads(template_of(made, service)["metadata"]["annotations"][CONTAINER_OPTIONS])


def unsafe_keys(made):
    return [".".join(finding.path) for finding in made.findings if finding.unsafe]


def pod_of(service, **more):
    made = converted({"web": service}, **more)
    return made.services["web"][-1]["spec"]["template"]["spec"]


def container_of(service, **more):
    return pod_of(service, **more)["containers"][0]
