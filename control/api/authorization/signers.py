"""Authorizes approving and signing certificate requests. These permissions are on the signer, not on the request.

Updating `approval` needs the verb `approve`, and changing the certificate or the conditions in `status` needs `sign`.
The resource is `signers`, and the name is the signer's name or `DOMAIN/*`
(Kubernetes' CertificateApproval and CertificateSigning).
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from control.api.authorization.access import Access, Authorizer
from control.ca.identity import Caller
from control.registry import Resource
from control.registry.kinds.certificates import CERTIFICATE_SIGNING_REQUESTS, GROUP
from steersman.errors import ApiError, forbidden


def refusal(
    authorizer: Authorizer,
    caller: Caller,
    resource: Resource,
    document: Mapping[str, Any],
    old: Mapping[str, Any] | None,
    subresource: str,
) -> ApiError | None:
    """Return an error if the caller may not approve or sign this certificate request, otherwise None."""
    if resource is not CERTIFICATE_SIGNING_REQUESTS or old is None:
        return None
    if subresource == "approval":
        verb = "approve"
    elif subresource == "status" and _signers_fields(document) != _signers_fields(old):
        verb = "sign"
    else:
        return None
    signer = str(old.get("spec", {}).get("signerName", ""))
    for name in (signer, f"{signer.partition('/')[0]}/*"):
        if authorizer.refusal(caller, Access(verb, GROUP, "signers", "", name)) is None:
            return None
    reason = f'user not permitted to {verb} requests with signerName "{signer}"'
    return forbidden(resource.plural, old["metadata"]["name"], reason, group=GROUP)


def _signers_fields(document: Mapping[str, Any]) -> tuple[Any, Any]:
    status = document.get("status") or {}
    return status.get("certificate") or None, status.get("conditions") or None
