"""The images of this release, and the command-line options that replace them."""

from __future__ import annotations

from typing import Final

import click

from steersman_cli.framework.options import F

GRAFANA_IMAGE: Final = "docker.io/grafana/grafana:13.2.5"
PROMETHEUS_IMAGE: Final = "docker.io/prom/prometheus:v3.13.7"
ALERTMANAGER_IMAGE: Final = "docker.io/prom/alertmanager:v0.35.1"
DEFAULTS: Final = {
    "grafana_image": GRAFANA_IMAGE,
    "prometheus_image": PROMETHEUS_IMAGE,
    "alertmanager_image": ALERTMANAGER_IMAGE,
}
# The defaults of the releases that did not record which images a user had given.
UNRECORDED_DEFAULTS: Final = (
    "docker.io/grafana/grafana:13.2.3",
    "docker.io/prom/prometheus:v3.13.1",
    "docker.io/prom/alertmanager:v0.34.1",
)


def tag(image: str) -> str:
    """Return an image's tag, or ""."""
    return image.partition("@")[0].rpartition("/")[2].partition(":")[2]


def image_options(command: F) -> F:
    """Add the parameters `grafana_image`, `prometheus_image` and `alertmanager_image`, which are fields of Settings."""
    command = click.option(
        "--alertmanager-image",
        default=ALERTMANAGER_IMAGE,
        show_default=True,
        help="Image of Alertmanager 0.25 or later. It runs once there is a receiver or a heartbeat.",
    )(command)
    command = click.option(
        "--prometheus-image",
        default=PROMETHEUS_IMAGE,
        show_default=True,
        help="Image of Prometheus 3, or of Prometheus 2 with a tag such as v2.55.1.",
    )(command)
    return click.option("--grafana-image", default=GRAFANA_IMAGE, show_default=True, help="Grafana's image.")(command)
