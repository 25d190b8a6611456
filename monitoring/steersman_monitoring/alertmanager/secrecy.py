"""Finds the credentials and the files that a configuration names, and removes credentials from a text. Pure functions."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final
from urllib.parse import unquote, urlsplit

from steersman_monitoring import verbatim
from steersman_monitoring.alertmanager import configuration
from steersman_monitoring.alertmanager.configuration import Notifications

HIDDEN: Final = "<hidden>"
SECRET_FIELDS: Final = ("password", "secret", "secrets", "key", "token", "credentials")
SHORTEST_TOKEN: Final = 8  # shorter parts of a URL, such as "hook", also occur in ordinary words


def redact(text: str, notifications: Notifications) -> str:
    """Remove credentials from a line of Alertmanager's log, which can also quote a receiver's answer."""
    text = re.sub(r"https?://[^\s\"']+", _host_only, text)
    text = re.sub(r"`[^`]+\.\.\.`", HIDDEN, text)  # a YAML error quotes the start of a value
    for secret in sorted(_secrets(notifications), key=len, reverse=True):
        text = text.replace(secret, HIDDEN)
    return text


def file_fields(notifications: Notifications) -> list[str]:
    """Return the fields of a user's own configuration that name files."""
    fields = _fields(verbatim.load(notifications.own_config))
    return sorted({name for name, _ in fields if name in ("templates", "files") or name.endswith("_file")})


def _host_only(url: re.Match[str]) -> str:
    scheme, _, rest = url[0].partition("://")
    host = re.split(r"[/?#]", rest)[0].rpartition("@")[2].rstrip(":")
    return f"{scheme}://{host}{':' if url[0].endswith(':') else ''}"


def _secrets(notifications: Notifications) -> set[str]:
    secrets = set()
    configs = [destination.integration.config for destination in configuration.destinations(notifications)]
    for name, value in _fields([verbatim.load(notifications.own_config), configs]):
        if name.rpartition("_")[2] in SECRET_FIELDS:
            secrets.add(value)
        elif name.endswith("url"):
            with suppress(ValueError):
                address = urlsplit(value)
                secrets |= {address.password or "", unquote(address.password or "")}
                parts = re.split(r"[/&=]", f"{address.path}/{address.query}")
                secrets |= {part for part in parts if len(part) >= SHORTEST_TOKEN}
    return secrets - {""}


def _fields(value: object, name: str = "") -> Iterator[tuple[str, str]]:
    """Yield each value that is not empty, with the name of its field."""
    if isinstance(value, dict):
        for key, item in value.items():
            if key not in ("match", "match_re", "details", "headers"):  # their keys are the user's own
                yield from _fields(item, str(key))
    elif isinstance(value, list):
        for item in value:
            yield from _fields(item, name)
    elif value:
        yield name, str(value)
