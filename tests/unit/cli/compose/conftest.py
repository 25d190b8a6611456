"""Converts Compose files, and picks parts of the result."""

from steersman_cli.compose.convert import convert
from steersman_cli.compose.project import Project


def converted(services, local=True, **more):
    full = {name: {"image": "x", "networks": {"default": None}, **service} for name, service in services.items()}
    return convert(Project("shop", {"name": "shop", "services": full, **more}, ()), local=local)


def one(kind, made, name=None):
    (found,) = [
        document
        for document in made.documents
        if document["kind"] == kind and name in (None, document["metadata"]["name"])
    ]
    return found


def pod_of(service, **more):
    made = converted({"web": service}, **more)
    return made.services["web"][-1]["spec"]["template"]["spec"]


def container_of(service, **more):
    return pod_of(service, **more)["containers"][0]
