"""ClusterTrustBundle of certificates.k8s.io/v1: root certificates that a signer publishes. Source: KEP-3257."""

from __future__ import annotations

import datetime as dt
import re
from typing import Any, Final

from steersman.document import Document
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList
from steersman_control.registry.kinds.certificates import GROUP, validate_signer
from steersman_control.registry.kinds.core import NAME
from steersman_control.registry.resources import Column, Resource, immutable
from steersman_control.registry.tables import NONE

BUNDLE_LIMIT: Final = 1 << 20  # bytes
# A block cannot contain another block's marker, so the text is scanned once, however many blocks are unterminated.
_BLOCK: Final = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----\n[^-]*(?:-{1,4}[^-]+)*-----END \1-----")


def _name_problem(value: str) -> str | None:
    """Validate a bundle's name, such as `example.com:signer:NAME`. Each part between colons must be a DNS subdomain."""
    return next(filter(None, map(formats.dns_subdomain, value.split(":"))), None)


def _default(document: Document) -> None:
    document.setdefault("spec", {}).setdefault("trustBundle", "")


def _validate(document: Document, errors: ErrorList) -> None:
    spec, name = document["spec"], document["metadata"].get("name", "")
    if signer := spec.get("signerName"):
        validate_signer(signer, errors)
        prefix = signer.replace("/", ":") + ":"
        if not name.startswith(prefix):
            errors.invalid(
                "metadata.name", name, f"ClusterTrustBundle for signerName {signer} must be named with prefix {prefix}"
            )
    elif ":" in name:
        errors.invalid("metadata.name", name, "ClusterTrustBundle without signer name must not have ':' in its name")
    _validate_bundle(spec["trustBundle"], errors)


def _validate_bundle(text: str, errors: ErrorList) -> None:
    from cryptography import x509  # noqa: PLC0415 - a big import, needed by this kind alone

    path = "spec.trustBundle"
    if len(text.encode()) > BUNDLE_LIMIT:
        errors.too_long(path, BUNDLE_LIMIT)
        return
    seen: set[x509.Certificate] = set()
    for block in _BLOCK.finditer(text):
        if block[1] != "CERTIFICATE":
            errors.invalid(path, "<value omitted>", f"PEM blocks must be certificates, found {block[1]}")
            return
        try:
            certificate = x509.load_pem_x509_certificate(block[0].encode())
            is_ca = certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
        except (ValueError, x509.ExtensionNotFound):
            is_ca = False
        if not is_ca:
            errors.invalid(path, "<value omitted>", f"entry {len(seen)} is not a CA certificate")
            return
        if certificate in seen:
            errors.invalid(path, "<value omitted>", f"entry {len(seen)} is a duplicate of an earlier one")
            return
        seen.add(certificate)
    if not seen:
        errors.invalid(path, "<value omitted>", "at least one trust anchor must be provided")


def _row(document: Document, _now: dt.datetime) -> list[Any]:
    return [document["metadata"]["name"], document["spec"].get("signerName") or NONE]


TRUST_BUNDLES = Resource(
    group=GROUP,
    version="v1",
    kind="ClusterTrustBundle",
    plural="clustertrustbundles",
    namespaced=False,
    name_format=_name_problem,
    default=_default,
    validate=_validate,
    validate_update=immutable("spec.signerName"),
    columns=(NAME, Column("SignerName", description="The signer that the bundle belongs to")),
    row=_row,
    selectable={"spec.signerName": ""},
    unconditional_update=False,
)

RESOURCES = (TRUST_BUNDLES,)
