"""A stand-in for Grafana's package, and its signed repository."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from tests.provisioning.layouts.exposure import LOGIN_PAGE

# The server answers /api/health with the password that it was given, and creates its database as Grafana does.
PACKAGE = {
    "DEBIAN/control": "Package: grafana\nVersion: 1\nArchitecture: all\nMaintainer: tests\nDescription: stand-in\n",
    "DEBIAN/postinst": "#!/bin/sh\ngroupadd --system --force grafana\n",
    "usr/sbin/grafana-server": (
        "#!/bin/sh\nmkdir -p /var/lib/grafana/api && cd /var/lib/grafana && touch grafana.db\n"
        "echo $GF_SECURITY_ADMIN_PASSWORD >api/health\n"
        "mkdir -p api/datasources/uid/prometheus\n"
        '[ "$GF_PLUGINS_PREINSTALL_AUTO_UPDATE" != false ] || touch api/datasources/uid/prometheus/health\n'
        f"echo '{LOGIN_PAGE}' >index.html\n"
        "exec python3 -m http.server --bind ${GF_SERVER_HTTP_ADDR:-0.0.0.0} 3000\n"
    ),
    "usr/lib/systemd/system/grafana-server.service": (
        "[Service]\nExecStart=/usr/sbin/grafana-server\n[Install]\nWantedBy=multi-user.target\n"
    ),
}
BUILD = """
mkdir -p served/dists/stable/main/binary-all && dpkg-deb -Zgzip --build package served/grafana.deb && cd served
{ cat ../package/DEBIAN/control; echo Filename: grafana.deb; echo Size: $(stat -c %s grafana.deb)
  echo SHA256: $(sha256sum <grafana.deb | cut -c-64); } >dists/stable/main/binary-all/Packages
gpg --batch --passphrase '' --quick-generate-key tests ed25519 && gpg --export --armor >gpg-full.key
cd dists/stable && list=main/binary-all/Packages
printf 'Suite: stable\\nDate: %s\\nComponents: main\\nArchitectures: all\\nSHA256:\\n %s %s %s\\n' \\
  "$(date -Ru)" $(sha256sum <$list | cut -c-64) $(stat -c %s $list) $list | gpg --clearsign >InRelease
gpgconf --kill gpg-agent && cd ../.. && tar czf ../served.tar.gz .
"""


def repository(directory: Path) -> bytes:
    for name, text in PACKAGE.items():
        (file := directory / "package" / name).parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        file.chmod(0o755 if text.startswith("#!") else 0o644)
    (directory / "keys").mkdir(0o700)
    environment = {**os.environ, "GNUPGHOME": str(directory / "keys")}
    subprocess.run(["bash", "-ec", BUILD], cwd=directory, env=environment, check=True, capture_output=True)
    return (directory / "served.tar.gz").read_bytes()
