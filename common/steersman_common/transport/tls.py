"""TLS contexts for servers whose certificates the cluster did not issue. They accept the same in every Python version."""

from __future__ import annotations

import os
import ssl
from contextlib import suppress
from pathlib import Path

from steersman._cabundles import SYSTEM_BUNDLES


def system_bundle() -> Path | None:
    """Return the file with the CA certificates that this host trusts."""
    paths = filter(None, (os.environ.get("SSL_CERT_FILE"), *SYSTEM_BUNDLES))
    return next((Path(path) for path in paths if os.access(path, os.R_OK) and Path(path).is_file()), None)


def client_context(ca_pem: str | None = None) -> ssl.SSLContext:
    """Return a context that trusts each certificate in `ca_pem`. Raises ssl.SSLError.

    The default is the system's current CAs, or the CAs in SSL_CERT_FILE and SSL_CERT_DIR.
    """
    context = ssl.create_default_context(cadata=ca_pem or None)
    # Python 3.13 turned this on. It rejects many private CAs that Kubernetes, containerd and Docker accept.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    if not ca_pem and not os.environ.get("SSL_CERT_FILE"):
        bundle = system_bundle()
        default = ssl.get_default_verify_paths().cafile
        if bundle is not None and not (default and bundle.samefile(default)):
            with suppress(OSError):
                context.load_verify_locations(bundle)
    return context
