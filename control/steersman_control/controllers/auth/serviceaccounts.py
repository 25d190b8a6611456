"""Keeps the service account `default` and the ConfigMap `kube-root-ca.crt` in every namespace.

The API creates both in the same transaction as the namespace. This controller restores them after a deletion or a change
to the CA, and adds them to older namespaces that lack them. Terminating namespaces are skipped.
"""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass
from typing import Any, Final

from steersman._reconciliation.intents import Create, Failure, Patch, Plan, Result
from steersman.types import ConfigMap, Namespace
from steersman_common.cluster.namespacedefaults import (
    DEFAULT_ACCOUNT,
    ROOT_CA,
    ROOT_CA_KEY,
    default_account,
    root_ca_config_map,
)
from steersman_common.notfound import or_none
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue
from steersman_control.views.kinds import ServiceAccount

NAME: Final = "service-account-controller"


@dataclass(frozen=True, slots=True)
class View:
    """The state of one namespace's default service account and CA ConfigMap.

    Attributes:
        config_map: the ConfigMap's data, or None if it does not exist.
        root_ca: the certificate that the ConfigMap should contain.
    """

    namespace: str
    has_account: bool
    config_map: dict[str, str] | None
    root_ca: str


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - required by the Controller interface
    """Create the missing objects, and repair the ConfigMap's data."""
    plan = Plan()
    if not view.has_account:
        document = default_account(view.namespace)
        plan.add(
            Create(document, view.namespace), f"namespace {view.namespace} has no service account {DEFAULT_ACCOUNT}"
        )
    if view.config_map is None:
        document = root_ca_config_map(view.namespace, view.root_ca)
        plan.add(Create(document, view.namespace), f"namespace {view.namespace} has no {ROOT_CA}")
    elif view.config_map != {ROOT_CA_KEY: view.root_ca}:
        removed_keys = dict.fromkeys(view.config_map.keys() - {ROOT_CA_KEY})
        patch = {"data": {**removed_keys, ROOT_CA_KEY: view.root_ca}}
        plan.add(
            Patch(ConfigMap, ROOT_CA, patch, view.namespace),
            f"{ROOT_CA} in namespace {view.namespace} does not contain the cluster's CA",
        )
    return plan.result()


@dataclass(frozen=True, slots=True)
class Options:
    """The CA certificate (PEM) with which pods verify the API server."""

    root_ca: str


class ServiceAccountController(Controller[str, View]):
    """Reconciles a namespace when it is created, its default account is deleted, or its CA ConfigMap changes."""

    name = NAME
    options = Options
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext, options: Options) -> None:
        self._client = context.client
        self._namespaces = context.cache(Namespace)
        self._accounts = context.cache(ServiceAccount)
        self._config_maps = context.informers.metadata("v1/ConfigMap", keep=lambda obj: obj.name == ROOT_CA)
        self._root_ca = options.root_ca

    def watch(self, enqueue: Enqueue) -> None:
        def appeared(old: Namespace | None, new: Namespace | None) -> None:
            if new is not None and old is None:
                enqueue(new.name, new.metadata.revision)

        def account(old: Any, new: Any) -> None:
            if new is None and old.name == DEFAULT_ACCOUNT:
                enqueue(old.namespace, self._accounts.change_revision)

        def config_map(old: Any, new: Any) -> None:
            changed = new if new is not None else old
            if changed.name == ROOT_CA and (old is not None or new is None):
                enqueue(changed.namespace, self._config_maps.change_revision)

        self._namespaces.subscribe(appeared)
        self._accounts.subscribe(account)
        self._config_maps.subscribe(config_map)

    async def observe(self, key: str, failure: Failure | None) -> View | None:  # noqa: ARG002
        namespace = self._namespaces.get("", key)
        if namespace is None or namespace.deleting:
            return None
        config_map: dict[str, str] | None = None
        if self._config_maps.get(key, ROOT_CA) is not None:
            stored = await or_none(self._client.get(ConfigMap, ROOT_CA, key))
            config_map = dict(stored.data) if stored is not None else None
        return View(key, self._accounts.get(key, DEFAULT_ACCOUNT) is not None, config_map, self._root_ca)
