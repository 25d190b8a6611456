"""Works out the port on which a program calls a Service, if its address has none."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from steersman.types import Service
from steersman_common.nodes.inspections import DEFAULT_PORTS
from steersman_control.insight.why.clues import mentions
from steersman_control.insight.why.explanation import Field
from steersman_control.insight.why.observe.pods.probes import PORT_VARIABLES

SCHEME_PORTS: Final = {
    **DEFAULT_PORTS,
    "amqp": 5672,
    "mongodb": 27017,
    "mysql": 3306,
    "postgres": 5432,
    "postgresql": 5432,
    "redis": 6379,
}
_URL: Final = re.compile(
    r"\b(?P<scheme>[a-z]{1,20})://(?:[^\s/@]{1,200}@)?(?P<host>[a-z][a-z0-9.-]{0,252})(?![^\s/?'\"])"
)
_PORT: Final = re.compile(r"(?<![\w.-])(?P<host>[\w.-]{1,253}):(?P<port>\d{1,5})\b")


def implied(service: Service, field: Field, settings: Mapping[Field, str]) -> tuple[str, Field]:
    """The port for the address in `field`, or "", and the setting that decides it, such as DB_PORT for DB_HOST."""
    name = mentions.name_of(field.path)
    for other, value in settings.items():
        is_pair = name.endswith("_HOST") and mentions.name_of(other.path) == f"{name.removesuffix('HOST')}PORT"
        if is_pair and value.isdecimal():
            return value, other
    return _of_scheme(service, field, settings), field


def _of_scheme(service: Service, field: Field, settings: Mapping[Field, str]) -> str:
    foreign = {value for other, value in settings.items() if mentions.name_of(other.path) not in PORT_VARIABLES}
    if any(str(port.port) in foreign for port in service.spec.ports):
        return ""  # the program may add that number to the URL
    if any(in_text(service, value) for value in settings.values()):
        return ""  # the URL may only stand for that address, as with an upstream of nginx
    for url in _URL.finditer(settings[field]):
        if url["host"].partition(".")[0] == service.name:
            return str(SCHEME_PORTS.get(url["scheme"], ""))
    return ""


def in_text(service: Service, text: str) -> str:
    """The port that follows a Service's name or cluster IP in an error or a setting, or ""."""
    for address in _PORT.finditer(text):
        if address["host"] == service.spec.cluster_ip or address["host"].partition(".")[0] == service.name:
            return address["port"]
    return ""
