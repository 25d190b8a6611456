"""Fills each Secret of type kubernetes.io/service-account-token with a token for its service account.

These tokens never expire. They are for clients that cannot request tokens themselves. The Secret names its account in
an annotation, and the controller adds the token, the cluster's CA, the namespace and the account's UID. When the
account is deleted or recreated, the controller deletes the Secret, which invalidates the token.
"""

from __future__ import annotations

import base64
import datetime as dt
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from steersman._reconciliation.intents import Delete, Failure, Patch, Plan, Result
from steersman.types import Secret
from steersman_common.notfound import or_none
from steersman_common.wellknown import SERVICE_ACCOUNT_NAME, SERVICE_ACCOUNT_TOKEN_TYPE, SERVICE_ACCOUNT_UID
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue, NamespacedName
from steersman_control.views.kinds import ServiceAccount

NAME: Final = "tokens-controller"

Sign = Callable[[str, str, str, str], str]  # namespace, account, its uid, the Secret's name -> token


@dataclass(frozen=True, slots=True)
class View:
    """A token Secret, its service account, and the data that it should contain.

    Attributes:
        account_uid: the UID of the account that the Secret names. Empty if that account does not exist.
        desired_data: base64-encoded entries. They include a new token only if the Secret has none.
    """

    secret: Secret
    account_uid: str
    desired_data: Mapping[str, str]


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - required by the Controller interface
    """Fill the Secret, or remove it."""
    plan, secret = Plan(), view.secret
    annotations = secret.metadata.annotations
    account, uid = annotations.get(SERVICE_ACCOUNT_NAME, ""), annotations.get(SERVICE_ACCOUNT_UID, "")
    if not view.account_uid or (uid and uid != view.account_uid):
        plan.add(
            Delete.of(secret),
            f"the service account {secret.namespace}/{account} of Secret {secret.name} does not exist",
        )
        return plan.result()
    patch: dict[str, Any] = {}
    missing = {key: value for key, value in view.desired_data.items() if secret.data.get(key) != value}
    if missing:
        patch["data"] = missing
    if missing and uid != view.account_uid:
        patch["metadata"] = {"annotations": {SERVICE_ACCOUNT_UID: view.account_uid}}
    if patch:
        plan.add(
            Patch.of(secret, patch),
            f"write the token of service account {account} to Secret {secret.namespace}/{secret.name}",
        )
    return plan.result()


@dataclass(frozen=True, slots=True)
class Options:
    """The CA certificate and the token signer that this controller needs.

    Attributes:
        root_ca: the CA with which a token's holder verifies the API server (PEM).
        sign: issues a token.
    """

    root_ca: str
    sign: Sign


class ServiceAccountTokenController(Controller[NamespacedName, View]):
    """Reconciles a token Secret when it changes, or when its account is created or deleted."""

    name = NAME
    options = Options
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext, options: Options) -> None:
        self._client = context.client
        self._accounts = context.cache(ServiceAccount)
        self._secrets = context.informers.metadata(
            "v1/Secret", keep=lambda obj: SERVICE_ACCOUNT_NAME.encode() in obj.json
        )
        self._root_ca = options.root_ca
        self._sign = options.sign

    def watch(self, enqueue: Enqueue) -> None:
        def secret(old: Any, new: Any) -> None:  # noqa: ARG001
            if new is not None and not new.deleting and SERVICE_ACCOUNT_NAME in new.metadata.annotations:
                enqueue((new.namespace, new.name), new.metadata.revision)

        def account(old: Any, new: Any) -> None:
            if old is not None and new is not None and old.uid == new.uid:
                return
            changed = new if new is not None else old
            for cached in self._secrets.list(changed.namespace):
                if cached.metadata.annotations.get(SERVICE_ACCOUNT_NAME) == changed.name:
                    enqueue((cached.namespace, cached.name), self._accounts.change_revision)

        self._secrets.subscribe(secret)
        self._accounts.subscribe(account)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:  # noqa: ARG002
        namespace, name = key
        if self._secrets.get(namespace, name) is None:
            return None
        secret = await or_none(self._client.get(Secret, name, namespace))
        if secret is None or secret.type != SERVICE_ACCOUNT_TOKEN_TYPE or secret.deleting:
            return None
        account = self._accounts.get(namespace, secret.metadata.annotations.get(SERVICE_ACCOUNT_NAME, ""))
        uid = account.uid if account is not None and not account.deleting else ""
        desired_data = {"ca.crt": self._root_ca, "namespace": namespace}
        encoded = {key: base64.b64encode(value.encode()).decode() for key, value in desired_data.items()}
        if uid and not secret.data.get("token"):
            token = self._sign(namespace, account.name, uid, name) if account is not None else ""
            encoded["token"] = base64.b64encode(token.encode()).decode()
        return View(secret, uid, encoded)
