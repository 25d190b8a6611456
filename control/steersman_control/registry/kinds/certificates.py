"""The group certificates.k8s.io/v1: CertificateSigningRequest.

The spec is immutable. Admission fills in the requester (`username`, `groups`, …). An approver adds the Approved or Denied
condition through the `approval` subresource, and that decision is final. The signer sets the certificate or the Failed
condition through `status`. Source: Kubernetes' pkg/apis/certificates/validation and KEP-1513.
"""

from __future__ import annotations

import base64
import binascii
import datetime as dt
import re
from collections.abc import Mapping
from typing import Any, Final

from steersman.document import Document
from steersman_common.text.durations import human_duration
from steersman_common.wellknown import LEGACY_SIGNER
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.resources import Column, Resource, SubresourceUpdate, default_spec
from steersman_control.registry.tables import NONE, UNKNOWN, created

GROUP: Final = "certificates.k8s.io"
MIN_SECONDS: Final = 600

APPROVED, DENIED, FAILED = "Approved", "Denied", "Failed"
DECISIONS: Final = (APPROVED, DENIED)

USAGES: Final = (
    "any",
    "cert sign",
    "client auth",
    "code signing",
    "content commitment",
    "crl sign",
    "data encipherment",
    "decipher only",
    "digital signature",
    "email protection",
    "encipher only",
    "ipsec end system",
    "ipsec tunnel",
    "ipsec user",
    "key agreement",
    "key encipherment",
    "microsoft sgc",
    "netscape sgc",
    "ocsp signing",
    "s/mime",
    "server auth",
    "signing",
    "timestamping",
)

_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----")


def _keep_spec(new: Document, old: Document) -> None:
    new["spec"] = old["spec"]


def _validate(document: Document, errors: ErrorList) -> None:
    if "resourceVersion" in document["metadata"]:
        return  # the spec never changes
    spec = document.get("spec", {})
    _validate_request(spec.get("request", ""), errors)
    usages = spec.get("usages", [])
    if not usages:
        errors.required("spec.usages")
    for index, usage in enumerate(usages):
        if usage not in USAGES:
            errors.unsupported(at("spec.usages", index), usage, USAGES)
        elif usage in usages[:index]:
            errors.duplicate(at("spec.usages", index), usage)
    validate_signer(spec.get("signerName", ""), errors)
    seconds = spec.get("expirationSeconds")
    if seconds is not None and seconds < MIN_SECONDS:
        errors.invalid(
            "spec.expirationSeconds",
            seconds,
            f"may not specify a duration less than {MIN_SECONDS} seconds (10 minutes)",
        )


def _validate_request(encoded: str, errors: ErrorList) -> None:
    from cryptography import x509  # noqa: PLC0415 - a big import, needed by this kind alone
    from cryptography.exceptions import UnsupportedAlgorithm  # noqa: PLC0415

    if not encoded:
        errors.required("spec.request")
        return
    try:
        request = x509.load_pem_x509_csr(base64.b64decode(encoded, validate=True))
        if not request.is_signature_valid:
            errors.invalid("spec.request", encoded, "the request is not signed by its own key")
    except (binascii.Error, ValueError, UnsupportedAlgorithm):
        errors.invalid("spec.request", encoded, "PEM block type must be CERTIFICATE REQUEST")


def validate_signer(name: str, errors: ErrorList) -> None:
    """Validate a signer name such as `example.org/signer-name`."""
    field_path = "spec.signerName"
    if not name:
        errors.required(field_path)
        return
    domain, slash, path = name.partition("/")
    if not slash or "/" in path:
        errors.invalid(
            field_path, name, "must be a fully qualified domain and path of the form 'example.com/signer-name'"
        )
        return
    if "." not in domain:
        errors.invalid(field_path, domain, "should be a domain with at least two segments separated by dots")
    for part in (domain, path):
        errors.format(field_path, part, formats.dns_subdomain(part))
    if name == LEGACY_SIGNER:
        errors.invalid(field_path, name, "the legacy signerName is not allowed via this API version")


# --- conditions -----------------------------------------------------------------------------------------------------


def conditions(document: Mapping[str, Any]) -> dict[str, Mapping[str, Any]]:
    """Return the conditions by type."""
    entries = document.get("status", {}).get("conditions", ())
    return {condition.get("type", ""): condition for condition in entries}


_MUTABLE_METADATA: Final = ("labels", "annotations")


def _prepare_approval(document: Document, old: Document, now: str) -> Document:
    """Prepare an update of the `approval` subresource. Of the status, only the conditions change."""
    conditions_sent = document.get("status", {}).get("conditions")
    if conditions_sent:
        _default_conditions(conditions_sent, conditions(old), now)
    status = {key: value for key, value in old.get("status", {}).items() if key != "conditions"}
    return {
        **_with_sent_metadata(document, old),
        "status": {"conditions": conditions_sent, **status} if conditions_sent else status,
    }


def _prepare_status(document: Document, old: Document, now: str) -> Document:
    """Prepare an update of the `status` subresource, which sets the certificate and the conditions."""
    status = document.get("status", {})
    _default_conditions(status.get("conditions", []), conditions(old), now)
    return {**_with_sent_metadata(document, old), "status": status}


def _with_sent_metadata(document: Document, old: Document) -> Document:
    """Return the stored object with the request's labels and annotations, which both subresources may change."""
    metadata = {key: value for key, value in old["metadata"].items() if key not in _MUTABLE_METADATA}
    sent = document.get("metadata", {})
    return {**old, "metadata": {**metadata, **{key: sent[key] for key in _MUTABLE_METADATA if sent.get(key)}}}


def _default_conditions(sent: list[Document], old_conditions: Mapping[str, Mapping[str, Any]], now: str) -> None:
    for condition in sent:
        previous = old_conditions.get(condition.get("type", ""))
        condition.setdefault("status", "True")
        condition.setdefault("lastUpdateTime", now)
        if "lastTransitionTime" not in condition:
            unchanged = previous is not None and previous.get("status") == condition["status"]
            condition["lastTransitionTime"] = previous.get("lastTransitionTime", now) if unchanged and previous else now


def _validate_status(new: Document, old: Document, errors: ErrorList) -> None:
    seen: set[str] = set()
    for index, condition in enumerate(new.get("status", {}).get("conditions", ())):
        field_path = at("status.conditions", index)
        kind = condition.get("type", "")
        if not kind:
            errors.required(f"{field_path}.type")
        elif kind in seen:
            errors.duplicate(f"{field_path}.type", kind)
        seen.add(kind)
        if kind in (*DECISIONS, FAILED):
            errors.one_of(f"{field_path}.status", condition.get("status"), ("True",))
        else:
            errors.one_of(f"{field_path}.status", condition.get("status"), ("True", "False", "Unknown"))
    if {*DECISIONS} <= seen:
        errors.invalid("status.conditions", DENIED, "Approved and Denied conditions are mutually exclusive")
    old_conditions = conditions(old)
    for kind in (*DECISIONS, FAILED):
        if kind in old_conditions and kind not in seen:
            errors.forbidden("status.conditions", f'updates may not remove a condition of type "{kind}"')
    _validate_certificate(new, old, errors)


def _validate_certificate(new: Document, old: Document, errors: ErrorList) -> None:
    issued, previous = new.get("status", {}).get("certificate", ""), old.get("status", {}).get("certificate", "")
    if previous and issued != previous:
        errors.invalid("status.certificate", "<certificate data>", "field is immutable")
    elif issued and not previous:
        try:
            pem_block = _CERTIFICATE.search(base64.b64decode(issued, validate=True))
        except binascii.Error:
            pem_block = None
        if pem_block is None:
            errors.invalid(
                "status.certificate", "<certificate data>", "must contain at least one PEM block of type CERTIFICATE"
            )


def _validate_approval(new: Document, old: Document, errors: ErrorList) -> None:
    _validate_status(new, old, errors)
    if FAILED in conditions(new).keys() - conditions(old).keys():
        errors.forbidden("status.conditions", 'updates may not add a condition of type "Failed"')


def _validate_signer_update(new: Document, old: Document, errors: ErrorList) -> None:
    _validate_status(new, old, errors)
    for kind in DECISIONS:
        if kind in conditions(new).keys() - conditions(old).keys():
            errors.forbidden("status.conditions", f'updates may not add a condition of type "{kind}"')


# --- table ----------------------------------------------------------------------------------------------------------


def condition_text(document: Mapping[str, Any]) -> str:
    """Return the CONDITION column: Pending, Approved or Denied, followed by Failed and Issued if they apply."""
    by_type = conditions(document)
    words = [DENIED if DENIED in by_type else APPROVED if APPROVED in by_type else "Pending"]
    if FAILED in by_type:
        words.append(FAILED)
    if document.get("status", {}).get("certificate"):
        words.append("Issued")
    return ",".join(words)


def _row(document: Document, now: dt.datetime) -> list[Any]:
    spec = document.get("spec", {})
    seconds = spec.get("expirationSeconds")
    return [
        document["metadata"]["name"],
        created(document, now),
        spec.get("signerName") or NONE,
        spec.get("username") or UNKNOWN,
        human_duration(seconds) if seconds is not None else NONE,
        condition_text(document),
    ]


CERTIFICATE_SIGNING_REQUESTS: Final = Resource(
    group=GROUP,
    version="v1",
    kind="CertificateSigningRequest",
    plural="certificatesigningrequests",
    short_names=("csr",),
    namespaced=False,
    subresources=("status", "approval"),
    prepare_for_create=default_spec,
    prepare_for_update=_keep_spec,
    validate=_validate,
    subresource_updates={
        "approval": SubresourceUpdate(_prepare_approval, _validate_approval),
        "status": SubresourceUpdate(_prepare_status, _validate_signer_update),
    },
    columns=(
        NAME,
        AGE,
        Column("SignerName", description="The requested signer"),
        Column("Requestor", description="The user who created the request"),
        Column("RequestedDuration", description="Requested lifetime of the certificate"),
        Column("Condition", description="Whether the request is pending, approved, denied or issued"),
    ),
    row=_row,
    selectable={"spec.signerName": ""},
)

RESOURCES: Final = (CERTIFICATE_SIGNING_REQUESTS,)
