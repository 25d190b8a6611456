"""The reasons of those events of an Ingress that `steer` reads too."""

from typing import Final

HOST_CONFLICT: Final = "HostConflict"
CERTIFICATE_FAILED: Final = "CertificateFailed"
NO_CA: Final = "CertificateAuthorityMissing"
