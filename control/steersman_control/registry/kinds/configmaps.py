"""The core group's ConfigMap and Secret."""

from __future__ import annotations

import base64
import json
from collections.abc import Mapping
from typing import Final

from steersman.document import Document
from steersman_common.wellknown import (
    DOCKER_CONFIG_JSON_TYPE,
    SERVICE_ACCOUNT_NAME,
    SERVICE_ACCOUNT_TOKEN_TYPE,
    TLS_TYPE,
)
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, keyed
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.kinds.keypairs import key_pair_problem
from steersman_control.registry.resources import Column, Resource
from steersman_control.registry.tables import created

DATA_LIMIT: Final = 1 << 20  # bytes of all values of a ConfigMap or Secret: Kubernetes' limit


def _validate_config_map(document: Document, errors: ErrorList) -> None:
    data, binary = document.get("data", {}), document.get("binaryData", {})
    for kind, entries in (("data", data), ("binaryData", binary)):
        for key in entries:
            if problem := formats.config_key(key):
                errors.invalid(keyed(kind, key), key, problem)
    size = 0
    if binary:
        for key in data.keys() & binary.keys():
            errors.invalid(keyed("data", key), key, "duplicate of key present in binaryData")
        size = sum(map(_decoded_size, binary.values()))
    if size + 4 * sum(map(len, data.values())) > DATA_LIMIT:  # no character takes more than 4 bytes
        size += sum(len(value.encode()) for value in data.values())
        if size > DATA_LIMIT:
            errors.too_long("data", DATA_LIMIT)


def _decoded_size(text: str) -> int:
    """Return the decoded size of base64 text, without decoding it."""
    return len(text) * 3 // 4 - text[-2:].count("=")


def _validate_immutable(new: Document, old: Document, errors: ErrorList) -> None:
    """Once `immutable` is set, neither it nor the data may change."""
    if not old.get("immutable"):
        return
    if not new.get("immutable"):
        errors.forbidden("immutable", "field is immutable when `immutable` is set")
    for name in ("data", "binaryData"):
        if new.get(name, {}) != old.get(name, {}):
            errors.forbidden(name, "field is immutable when `immutable` is set")


CONFIG_MAPS = Resource(
    group="",
    version="v1",
    kind="ConfigMap",
    plural="configmaps",
    short_names=("cm",),
    validate=_validate_config_map,
    validate_update=_validate_immutable,
    columns=(NAME, Column("Data", "string", "Number of entries"), AGE),
    row=lambda document, now: [
        document["metadata"]["name"],
        len(document.get("data", {})) + len(document.get("binaryData", {})),
        created(document, now),
    ],
)

# Keys that a Secret of a well-known type must have.
SECRET_KEYS: Final[Mapping[str, tuple[str, ...]]] = {
    "kubernetes.io/dockercfg": (".dockercfg",),
    DOCKER_CONFIG_JSON_TYPE: (".dockerconfigjson",),
    "kubernetes.io/ssh-auth": ("ssh-privatekey",),
    TLS_TYPE: ("tls.crt", "tls.key"),
}


def _default_secret(document: Document) -> None:
    text = document.pop("stringData", None)
    if text:  # write-only: it overrides data
        encoded = {key: base64.b64encode(value.encode()).decode() for key, value in text.items()}
        document["data"] = {**document.get("data", {}), **encoded}
    if not document.get("type"):
        document["type"] = "Opaque"


def _validate_secret(document: Document, errors: ErrorList) -> None:
    data, kind = document.get("data", {}), document["type"]
    for key in data:
        errors.format(keyed("data", key), key, formats.config_key(key))
    if sum(map(_decoded_size, data.values())) > DATA_LIMIT:
        errors.too_long("data", DATA_LIMIT)
    for key in SECRET_KEYS.get(kind, ()):
        if key not in data:
            errors.required(keyed("data", key), f"required in a secret of type {kind}")
        elif key.startswith(".docker"):
            _validate_docker_config(data[key], keyed("data", key), errors)
        elif key == "ssh-privatekey" and not data[key]:
            with errors.stricter():
                errors.required(keyed("data", key), "must not be empty")
    if kind == "kubernetes.io/basic-auth" and not {"username", "password"} & data.keys():
        for key in ("username", "password"):
            errors.required(keyed("data", key), f"a secret of type {kind} must have username, password or both")
    if kind == SERVICE_ACCOUNT_TOKEN_TYPE and not document["metadata"].get("annotations", {}).get(SERVICE_ACCOUNT_NAME):
        errors.required(keyed("metadata.annotations", SERVICE_ACCOUNT_NAME))


def _validate_docker_config(encoded: str, path: str, errors: ErrorList) -> None:
    try:
        config = json.loads(base64.b64decode(encoded))
    except ValueError as error:
        errors.invalid(path, "<secret contents redacted>", f"is not JSON: {error}")
        return
    if not isinstance(config, dict | None):
        with errors.stricter():
            errors.invalid(path, "<secret contents redacted>", "must be a JSON object")


def _secret_warnings(document: Document, _old: Document | None) -> list[str]:
    if document["type"] != TLS_TYPE:
        return []
    data = document.get("data", {})
    problem = key_pair_problem(base64.b64decode(data.get("tls.crt", "")), base64.b64decode(data.get("tls.key", "")))
    return [problem] if problem else []


def _validate_secret_update(new: Document, old: Document, errors: ErrorList) -> None:
    errors.immutable("type", new["type"], old["type"])
    _validate_immutable(new, old, errors)


SECRETS = Resource(
    group="",
    version="v1",
    kind="Secret",
    plural="secrets",
    default=_default_secret,
    validate=_validate_secret,
    validate_update=_validate_secret_update,
    warn=_secret_warnings,
    columns=(
        NAME,
        Column("Type", description="Type of the secret"),
        Column("Data", "string", "Number of entries"),
        AGE,
    ),
    row=lambda document, now: [
        document["metadata"]["name"],
        document["type"],
        len(document.get("data", {})),
        created(document, now),
    ],
    selectable={"type": ""},
)

RESOURCES = (CONFIG_MAPS, SECRETS)
