"""What belongs to every namespace stays there; Secrets that name an account hold its token."""

from __future__ import annotations

import base64
from typing import Any

import pytest

from steersman._reconciliation.intents import Create, Delete, Patch
from steersman.types import Secret
from steersman_common.wellknown import SERVICE_ACCOUNT_NAME, SERVICE_ACCOUNT_TOKEN_TYPE, SERVICE_ACCOUNT_UID
from steersman_control.controllers.auth import serviceaccounts, serviceaccounttokens

CA = "the CA"
RIGHT = {"ca.crt": CA}


@pytest.mark.parametrize(
    ("has_account", "config_map", "expected"),
    [
        (True, RIGHT, []),
        (False, RIGHT, ["ServiceAccount"]),
        (True, None, ["ConfigMap"]),
        (False, None, ["ServiceAccount", "ConfigMap"]),
    ],
)
def test_what_is_missing_is_made(has_account: bool, config_map: Any, expected: list[str], now: Any) -> None:
    intents = serviceaccounts.reconcile(serviceaccounts.View("shop", has_account, config_map, CA), now).intents
    assert [i.document["kind"] for i in intents if isinstance(i, Create)] == expected
    assert {i.document["metadata"]["namespace"] for i in intents} <= {"shop"}


def test_a_restored_ca_config_map_has_its_description(now: Any) -> None:
    (create,) = serviceaccounts.reconcile(serviceaccounts.View("shop", True, None, CA), now).intents
    assert "CA certificate" in create.document["metadata"]["annotations"]["kubernetes.io/description"]


def test_another_ca_is_put_right(now: Any) -> None:
    (patch,) = serviceaccounts.reconcile(serviceaccounts.View("shop", True, {"ca.crt": "?", "x": "y"}, CA), now).intents
    assert isinstance(patch, Patch)
    assert patch.patch == {"data": {"ca.crt": CA, "x": None}}


def secret(uid: str = "", **data: str) -> Secret:
    annotations = {SERVICE_ACCOUNT_NAME: "cart"} | ({SERVICE_ACCOUNT_UID: uid} if uid else {})
    metadata = {"name": "s", "namespace": "shop", "uid": "u", "annotations": annotations}
    return Secret.from_dict({"metadata": metadata, "type": SERVICE_ACCOUNT_TOKEN_TYPE, "data": data})


def test_a_secret_is_filled_once_and_what_is_changed_in_it_is_put_right(now: Any) -> None:
    wanted = {"token": "dA==", "ca.crt": "Yw==", "namespace": "c2hvcA=="}
    (patch,) = serviceaccounttokens.reconcile(serviceaccounttokens.View(secret(), "sa-1", wanted), now).intents
    assert patch.patch == {"data": wanted, "metadata": {"annotations": {SERVICE_ACCOUNT_UID: "sa-1"}}}
    kept = {key: value for key, value in wanted.items() if key != "token"}
    assert (
        serviceaccounttokens.reconcile(serviceaccounttokens.View(secret("sa-1", **wanted), "sa-1", kept), now).intents
        == ()
    )
    (patch,) = serviceaccounttokens.reconcile(
        serviceaccounttokens.View(secret("sa-1", token="dA==", namespace="eA=="), "sa-1", kept), now
    ).intents
    assert patch.patch == {"data": kept}
    assert base64.b64decode(patch.patch["data"]["namespace"]) == b"shop"


@pytest.mark.parametrize(("held", "account"), [("", ""), ("sa-1", ""), ("sa-1", "sa-2")])
def test_a_secret_goes_with_its_account(held: str, account: str, now: Any) -> None:
    (gone,) = serviceaccounttokens.reconcile(serviceaccounttokens.View(secret(held), account, {}), now).intents
    assert isinstance(gone, Delete)
    assert gone.uid == "u"


def test_a_filled_secret_is_not_written_only_to_restore_its_annotation(now: Any) -> None:
    data = {"token": "dA==", "ca.crt": "Yw=="}
    view = serviceaccounttokens.View(secret(**data), "sa-1", {"ca.crt": "Yw=="})
    assert serviceaccounttokens.reconcile(view, now).intents == ()
