"""The names that `up` gives to a project's objects. Other commands recognize the objects by them, and convert nothing."""

from __future__ import annotations

import re
from typing import Final

from steersman_cli.compose.conversion import _binds
from steersman_cli.compose.conversion._claims import object_name
from steersman_common.pods.compose import HOSTS_SUFFIX

FILE_KEY: Final = "content"  # the key of a single file, and the subPath of every copy
_VERSION: Final = re.compile(r"\.[0-9a-f]{10}\Z")  # no name from a Compose file has a dot


def address_name(name: str) -> str:
    """The name of the Service with a service's virtual address. The digest keeps it apart from other services' names."""
    return f"{object_name(name)[:52].rstrip('-')}-vip-{_binds.digest(name)}"


def published_name(name: str) -> str:
    """The name of the Service and the NetworkPolicy for a service's published ports."""
    return f"{object_name(name)[:53].rstrip('-')}-published"


def backend_name(service: str) -> str:
    """The name of the Service and the NetworkPolicy behind a service's hosts."""
    return f"{object_name(service)[:55].rstrip('-')}{HOSTS_SUFFIX}"


def is_version(name: str) -> bool:
    """Whether a ConfigMap or Secret is named by its content."""
    return bool(_VERSION.search(name))


def without_version(name: str) -> str:
    return _VERSION.sub("", name)
