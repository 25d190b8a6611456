"""Reads and writes the issuer's objects: the account's key, the ledger, and the TLS Secrets."""

from __future__ import annotations

import logging
from base64 import b64decode, b64encode
from typing import Any, Final

import msgspec

from steersman import AsyncClient
from steersman.types import ConfigMap, Secret
from steersman_common.notfound import or_none
from steersman_common.wellknown import TLS_TYPE
from steersman_control.ingress.acme.ledger import Ledger
from steersman_control.ingress.acme.orders import new_key
from steersman_control.ingress.acme.requests import Request
from steersman_control.ingress.acme.secrets import is_foreign
from steersman_control.ingress.upsert import upsert

log = logging.getLogger(__name__)

NAMESPACE: Final = "kube-system"
ACCOUNT, ACCOUNT_KEY = "acme-account", "account.key"  # a Secret
LEDGER, LEDGER_KEY = "acme-orders", "orders.json"  # a ConfigMap
CERT_MANAGER_GROUP: Final = "cert-manager.io/"


class Storage:
    """The issuer's access to the API. All methods raise ApiError."""

    def __init__(self, client: AsyncClient) -> None:
        self._client = client

    async def account_key(self) -> bytes:
        """Return the key that all leaders share. The first call creates it."""
        if (secret := await or_none(self._client.get(Secret, ACCOUNT, NAMESPACE))) is not None:
            return b64decode(secret.data.get(ACCOUNT_KEY, ""))
        key = new_key()
        await self._client.create(_object("Secret", ACCOUNT, {ACCOUNT_KEY: b64encode(key).decode()}))
        return key

    async def load_ledger(self) -> Ledger:
        config_map = await or_none(self._client.get(ConfigMap, LEDGER, NAMESPACE))
        try:
            return msgspec.json.decode(config_map.data.get(LEDGER_KEY, "") if config_map else "{}", type=Ledger)
        except msgspec.DecodeError as error:
            log.warning("ignoring the damaged ConfigMap %s/%s: %s", NAMESPACE, LEDGER, error)
            return Ledger()

    async def save_ledger(self, ledger: Ledger) -> None:
        await upsert(self._client, _object("ConfigMap", LEDGER, {LEDGER_KEY: msgspec.json.encode(ledger).decode()}))

    async def cert_manager_secrets(self) -> set[str]:
        """Return the Secrets that cert-manager's Certificates name, which may not exist yet."""
        for kind in await self._client.kinds():
            if kind.kind == "Certificate" and kind.api_version.startswith(CERT_MANAGER_GROUP):
                return {
                    f"{certificate['metadata'].get('namespace')}/{certificate.get('spec', {}).get('secretName')}"
                    for certificate in await self._client.list(f"{kind.api_version}/Certificate", None)
                }
        return set()

    async def write_secret(self, request: Request, contents: dict[str, Any], *, dry_run: bool = False) -> bool:
        """Create or update a TLS Secret. Returns False if somebody else has taken it over in the meantime."""
        current = await or_none(self._client.get(Secret, request.name, request.namespace))
        if is_foreign(current):
            return False
        if current is None:
            metadata = {**contents["metadata"], "name": request.name, "namespace": request.namespace}
            document = {
                "apiVersion": "v1",
                "kind": "Secret",
                "type": TLS_TYPE,
                **contents,
                "metadata": metadata,
            }
            await self._client.create(document, dry_run=dry_run)
        else:
            metadata = {**contents["metadata"], "resourceVersion": current.metadata.resource_version}
            await self._client.patch(
                Secret, request.name, {**contents, "metadata": metadata}, request.namespace, dry_run=dry_run
            )
        return True


def _object(kind: str, name: str, data: dict[str, str]) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "namespace": NAMESPACE}, "data": data}
