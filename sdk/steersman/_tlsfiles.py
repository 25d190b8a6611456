"""Notices renewed certificate files. A gRPC channel keeps the certificate that it was made with, also when it reconnects."""

from __future__ import annotations

from pathlib import Path

import grpc


class TlsFiles:
    """The files from which a client has loaded its credentials."""

    def __init__(self, ca: Path, certificate: Path | None, key: Path | None) -> None:
        self._paths = ca, key, certificate
        self._contents = self._read()

    def renewed(self) -> grpc.ChannelCredentials | None:
        """Return new credentials if the files have changed since the last call, and can be read."""
        contents = self._read()
        if contents is None or contents == self._contents:
            return None
        self._contents = contents
        return grpc.ssl_channel_credentials(*contents)

    def _read(self) -> list[bytes | None] | None:
        try:
            contents = [path.read_bytes() if path else None for path in self._paths]
        except OSError:
            return None
        return None if b"" in contents else contents  # an empty file is being rewritten
