"""A compact notation for the default roles: `(verbs, group, resources)`, with words separated by spaces.

`core` stands for the API group "". An optional fourth item lists resource names.
"""

from __future__ import annotations

from typing import Final

from steersman_control.api.authorization.rules import Rule

READ: Final = "get list watch"
READ_UPDATE: Final = "get list patch update watch"
WRITE: Final = "create delete deletecollection patch update"
READ_WRITE: Final = "create delete deletecollection get list patch update watch"

CORE, APPS, BATCH, NETWORKING = "core", "apps", "batch", "networking.k8s.io"
CERTIFICATES, STORAGE, LEASES = "certificates.k8s.io", "storage.k8s.io", "coordination.k8s.io"
AUTHENTICATION, AUTHORIZATION = "authentication.k8s.io", "authorization.k8s.io"
DEVICES: Final = "resource.k8s.io"
EVENTS: Final = ("create patch update", "core events.k8s.io", "events")

Line = tuple[str, ...]


def rules(*lines: Line) -> tuple[Rule, ...]:
    """Build resource rules from the compact notation."""
    return tuple(
        Rule(
            verbs=tuple(verbs.split()),
            api_groups=tuple("" if group == CORE else group for group in groups.split()),
            resources=tuple(resources.split()),
            resource_names=tuple(names[0].split()) if names else (),
        )
        for verbs, groups, resources, *names in lines
    )


def paths(*urls: str) -> tuple[Rule, ...]:
    """Build a rule that allows `get` on non-resource URLs."""
    return (Rule(verbs=("get",), non_resource_urls=urls),)
