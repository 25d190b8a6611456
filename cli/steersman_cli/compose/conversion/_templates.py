"""Reports the placeholders of Swarm and Uncloud, such as {{.Task.Slot}}, which containers get as literal text.

Swarm expands them in variables, the host name, the source and target of mounts, and a volume's labels and driver options
(SwarmKit's template/expand.go). `_keytable` refuses the `template_driver` of configs and secrets.
Uncloud expands templates in images and in the paths of bind mounts, and resolves `secret://NAME` in variables.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from steersman.document import Document
from steersman_cli.compose.conversion.notes import Finding
from steersman_cli.compose.loading import _uncloud

# Other templates are the application's own, because Swarm would reject them.
_SWARM_FIELD: Final = re.compile(r"(?<!\w)\.(?:Service|Node|Task)\b")
_UNCLOUD_FIELD: Final = re.compile(r"(?<!\w)\.Container\b")
_SERVICE_ADVICE: Final = "write the value out, with one service for each replica that needs its own"
_VOLUME_ADVICE: Final = "all replicas share this one volume, so define a service and a volume for each replica"


class _Value(NamedTuple):
    path: tuple[str, ...]
    text: object


def review(document: Document) -> Iterator[Finding]:
    """Yield a finding for each key of a project that has a placeholder."""
    for name, service in (document.get("services") or {}).items():
        yield from _findings(("services", name), _of_service(service), _SERVICE_ADVICE)
        for path, reason in _of_uncloud(service):
            yield Finding(("services", name, *path), reason, ignored=False, unsafe=True)
    for name, volume in (document.get("volumes") or {}).items():
        yield from _findings(("volumes", name), _of_volume(volume or {}), _VOLUME_ADVICE)


def _findings(owner: tuple[str, str], values: Iterator[_Value], advice: str) -> Iterator[Finding]:
    for value in values:
        if template := _first_template(str(value.text), _SWARM_FIELD):
            reason = f"the Swarm template {template} is not expanded: {advice}"
            yield Finding((*owner, *value.path), reason, ignored=False, unsafe=False)


def _of_service(service: Document) -> Iterator[_Value]:
    yield _Value(("hostname",), service.get("hostname"))
    for variable, text in (service.get("environment") or {}).items():
        yield _Value(("environment", variable), text)
    for mount in service.get("volumes") or ():
        yield _Value(("volumes",), mount.get("source"))
        yield _Value(("volumes",), mount.get("target"))


def _of_uncloud(service: Document) -> Iterator[tuple[tuple[str, ...], str]]:
    for variable, secret in _uncloud.secret_references(service):  # the loader has resolved the others
        reason = (
            f"its value is the text {_uncloud.SECRET_PREFIX}{secret}: declare that secret with `file` or `environment`"
        )
        yield ("environment", variable), reason
    if "{{" in (service.get("image") or ""):
        yield ("image",), "Uncloud's templates are not expanded: use a fixed tag, because a release records the digest"
    for mount in service.get("volumes") or ():
        if template := _first_template(f"{mount.get('source')} {mount.get('target')}", _UNCLOUD_FIELD):
            yield ("volumes",), f"Uncloud's template {template} is not expanded: {_SERVICE_ADVICE}"


def _of_volume(volume: Document) -> Iterator[_Value]:
    yield _Value(("name",), volume.get("name"))
    for section in ("labels", "driver_opts"):
        for key, text in (volume.get(section) or {}).items():
            yield _Value((section, key), text)


def _first_template(text: str, field: re.Pattern[str]) -> str:
    for rest in text.split("{{")[1:]:
        action, end, _ = rest.partition("}}")
        if end and field.search(action):
            return "{{" + action + "}}"
    return ""
