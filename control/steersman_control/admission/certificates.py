"""CertificateSigningRequest admission: records the requester, and rejects requests for the control plane's identity.

`spec.username`, `uid`, `groups` and `extra` are overwritten with the caller's identity, because approvers rely on them.
A client certificate for a superuser group, or for a member's name, cannot be requested (Kubernetes'
CertificateSubjectRestriction forbids system:masters; this cluster's members have the same rights).
"""

from __future__ import annotations

import base64
import binascii
from typing import TYPE_CHECKING, Final

from steersman.errors import ApiError
from steersman_common.wellknown import CLIENT_SIGNER
from steersman_control.admission.chain import CREATE, Request, View
from steersman_control.ca.identity import MASTERS, MEMBER_PREFIX, MEMBERS

if TYPE_CHECKING:
    from steersman_control.ca.certificates import RequestedSubject

GROUP: Final = "certificates.k8s.io"
_REQUESTER_FIELDS: Final = ("username", "uid", "groups", "extra")


def admit(request: Request, _view: View) -> ApiError | None:
    if request.operation != CREATE or not request.concerns("certificatesigningrequests", GROUP) or request.subresource:
        return None
    assert request.document is not None
    spec = request.document.setdefault("spec", {})
    for name in _REQUESTER_FIELDS:
        spec.pop(name, None)
    caller = request.caller
    identity = {
        "username": caller.user,
        "uid": caller.uid,
        "groups": sorted(caller.groups),
        "extra": {name: list(values) for name, values in caller.extra.items()},
    }
    spec.update({name: value for name, value in identity.items() if value})
    problem = _subject_problem(spec.get("request", "")) if spec.get("signerName") == CLIENT_SIGNER else ""
    return request.forbidden(problem) if problem else None


def subject_of(encoded: str) -> RequestedSubject | None:
    """Return the subject that `spec.request` asks for, or None if it is malformed."""
    from steersman_control.ca.certificates import CertificateError, requested_subject  # noqa: PLC0415 - cryptography is a big import

    try:
        return requested_subject(base64.b64decode(encoded, validate=True))
    except (binascii.Error, ValueError, CertificateError):
        return None


def _subject_problem(encoded: str) -> str:
    subject = subject_of(encoded)
    if subject is None:
        return ""  # validation reports the malformed request
    for group in (MASTERS, MEMBERS):
        if group in subject.organisations:
            return f'use of {CLIENT_SIGNER} signer with group "{group}" is not allowed'
    if any(name.startswith(MEMBER_PREFIX) for name in subject.common_names):
        return f"the common name {MEMBER_PREFIX}… is reserved for control plane members"
    return ""
