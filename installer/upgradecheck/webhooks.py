"""The upgrade checks of webhooks."""

from __future__ import annotations

from collections.abc import Iterator
from urllib.parse import urlsplit

from control.api.webhooks.client import cleaned_path, display_url
from installer.flags import Flags
from installer.upgradecheck.state import Affected, Cluster, label
from steersman.document import Document
from steersman.types import KubeObject


def webhook_paths(cluster: Cluster) -> Iterator[Affected]:
    """Find the webhooks that will be called at another path than the configured one."""
    for owner, config in _client_configs(cluster):
        path = urlsplit(display_url(config)).path or "/"
        if cleaned_path(path) != path:
            yield Affected(f"{owner}: {path} becomes {cleaned_path(path)}")


def member_proxy(cluster: Cluster) -> Iterator[Affected]:
    """Find the webhooks with a URL and the OIDC settings, if a member has HTTPS_PROXY."""
    users = [f"{owner}: {display_url(config)}" for owner, config in _client_configs(cluster) if config.get("url")]
    yield from cluster.unexamined(cluster.members, "its member has HTTPS_PROXY")
    for name, facts in cluster.facts(cluster.members.keys() & cluster.hosts.keys()):
        if not facts.values("control_proxy"):
            continue
        yield from map(Affected, users)
        flags = facts.flags("control") or Flags()
        if issuer := flags.get("--oidc-issuer-url"):
            yield Affected(f"member {name}: OIDC with {issuer}")


def _client_configs(cluster: Cluster) -> Iterator[tuple[str, Document]]:
    for kind in ("ValidatingWebhookConfiguration", "MutatingWebhookConfiguration"):
        for configuration in cluster.all(f"{kind.lower()}s"):
            for webhook in configuration.get("webhooks") or ():
                yield label(kind, KubeObject.from_dict(configuration)), webhook["clientConfig"]
    for definition in cluster.all("customresourcedefinitions"):
        webhook = (definition["spec"].get("conversion") or {}).get("webhook") or {}
        if config := webhook.get("clientConfig"):
            yield label("CustomResourceDefinition", KubeObject.from_dict(definition)), config
