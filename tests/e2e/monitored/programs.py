"""Images of Debian's Prometheus and Alertmanager, and a stand-in for Grafana, under the default images' names."""

from __future__ import annotations

import shutil
from pathlib import Path

from steersman_lab import images
from steersman_monitoring.images import ALERTMANAGER_IMAGE, GRAFANA_IMAGE, PROMETHEUS_IMAGE
from tests.e2e.raised import ROOT

PROMETHEUS = ROOT / ".tools" / "prometheus" / "usr" / "bin" / "prometheus"
ALERTMANAGER_TEMPLATES = Path("/usr/share/prometheus/alertmanager")  # Debian's build does not embed them


def default_images() -> dict[str, images.BuiltImage]:
    return {
        PROMETHEUS_IMAGE: prometheus_image(),
        ALERTMANAGER_IMAGE: alertmanager_image(),
        GRAFANA_IMAGE: stand_in(3000, "/api/health", "/api/datasources/uid/prometheus/health"),
    }


def prometheus_image() -> images.BuiltImage:
    assert PROMETHEUS.exists(), "Prometheus 3 is missing: run scripts/setup --dev"
    return _image_of("/bin/prometheus", PROMETHEUS)


def alertmanager_image() -> images.BuiltImage:
    """Debian 12's is older than the default image's tag, which an installation must cope with."""
    program = shutil.which("prometheus-alertmanager")
    assert program, "Alertmanager is missing: run scripts/setup --dev"
    templates = [images.File(str(path), path.read_bytes()) for path in ALERTMANAGER_TEMPLATES.glob("*.tmpl")]
    return _image_of("/bin/alertmanager", Path(program), *templates)


def stand_in(port: int, *paths: str, answer: str = "ok") -> images.BuiltImage:
    """An image whose server answers these health checks."""
    pages = [images.File(f"/www{path}", answer.encode()) for path in paths]
    server = ("sh", "-c", f"trap exit TERM; httpd -f -p {port} -h /www & wait", "sh")
    return images.build([images.busybox_files(), pages], entrypoint=server, env=("PATH=/bin",))


def _image_of(path: str, program: Path, *more: images.File) -> images.BuiltImage:
    """Like the official images, this is based on busybox."""
    files = [images.File(path, program.read_bytes(), 0o755), *images.shared_libraries(program), *more]
    return images.build([images.busybox_files(), files], entrypoint=(path,), env=("PATH=/bin",), user="65534")
