"""Authentication: from a request's credentials to its caller.

    caller = await authenticator.authenticate(certificate, headers)

A client certificate is checked first, then a bearer token; a request with neither is from `system:anonymous`, and one
with invalid credentials is refused with 401.
"""

from __future__ import annotations

from steersman_control.api.authentication.authenticator import (
    Authenticator,
    CredentialError,
    peer_certificate,
    unauthorized,
)
from steersman_control.api.authentication.browsers import is_cross_site

__all__ = ["Authenticator", "CredentialError", "is_cross_site", "peer_certificate", "unauthorized"]
