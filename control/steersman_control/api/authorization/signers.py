"""Authorizes approving and signing certificate requests. These permissions are on the signer, not on the request.

Updating `approval` needs the verb `approve`, and changing the certificate or the conditions in `status` needs `sign`.
The resource is `signers`, and the name is the signer's name or `DOMAIN/*`
(Kubernetes' CertificateApproval and CertificateSigning). Writing a signer's ClusterTrustBundle needs `attest`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from steersman.errors import ApiError, forbidden
from steersman_control.api.authorization.access import Access, Authorizer
from steersman_control.api.authorization.escalation import only_gc_fields_changed
from steersman_control.ca.identity import Caller
from steersman_control.registry import Resource
from steersman_control.registry.kinds.certificates import CERTIFICATE_SIGNING_REQUESTS, GROUP


def refusal(
    authorizer: Authorizer,
    caller: Caller,
    resource: Resource,
    document: Mapping[str, Any],
    old: Mapping[str, Any] | None,
    subresource: str,
) -> ApiError | None:
    """Return an error if the caller may not approve or sign this certificate request, otherwise None."""
    if resource.kind == "ClusterTrustBundle":
        return _attest_refusal(authorizer, caller, resource, document, old)
    if resource is not CERTIFICATE_SIGNING_REQUESTS or old is None:
        return None
    if subresource == "approval":
        verb = "approve"
    elif subresource == "status" and _signers_fields(document) != _signers_fields(old):
        verb = "sign"
    else:
        return None
    signer = str(old.get("spec", {}).get("signerName", ""))
    if _is_allowed(authorizer, caller, verb, signer):
        return None
    reason = f'user not permitted to {verb} requests with signerName "{signer}"'
    return forbidden(resource.plural, old["metadata"]["name"], reason, group=GROUP)


def _attest_refusal(
    authorizer: Authorizer, caller: Caller, resource: Resource, bundle: Mapping[str, Any], old: Mapping[str, Any] | None
) -> ApiError | None:
    signer = str(bundle.get("spec", {}).get("signerName", ""))
    if not signer or (old is not None and only_gc_fields_changed(bundle, old)):
        return None
    if _is_allowed(authorizer, caller, "attest", signer):
        return None
    reason = f'user not permitted to attest for signerName "{signer}"'
    return forbidden(resource.plural, bundle["metadata"].get("name", ""), reason, group=GROUP)


def _is_allowed(authorizer: Authorizer, caller: Caller, verb: str, signer: str) -> bool:
    names = (signer, f"{signer.partition('/')[0]}/*")
    return any(authorizer.refusal(caller, Access(verb, GROUP, "signers", "", name)) is None for name in names)


def _signers_fields(document: Mapping[str, Any]) -> tuple[Any, Any]:
    status = document.get("status") or {}
    return status.get("certificate") or None, status.get("conditions") or None
