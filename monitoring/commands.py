"""`steer monitoring`: run Prometheus and Grafana in the cluster."""

from __future__ import annotations

from functools import partial
from typing import Any
from urllib.parse import urlsplit

import click

from monitoring import installation
from monitoring.installation import Status
from monitoring.manifests import GRAFANA_IMAGE, PROMETHEUS_IMAGE, Settings
from steersman import quantity
from steersman.client import AsyncClient
from steersman_cli.framework.output import format_option, print_outcome
from steersman_cli.framework.session import Session
from steersman_cli.framework.units import duration_option


@click.group()
def monitoring() -> None:
    """Run Prometheus and Grafana in the cluster.

    \b
    Examples:
      steer monitoring install
      steer monitoring status
    """


def _size(_context: click.Context, _parameter: click.Parameter, text: str) -> str:
    try:
        if quantity.parse(text) >= quantity.parse("100Mi"):
            return text
    except ValueError:
        pass
    raise click.BadParameter(f"{text!r} is not a size of at least 100Mi, such as 20Gi")


def _url(_context: click.Context, _parameter: click.Parameter, text: str) -> str:
    if text and (urlsplit(text).scheme not in ("http", "https") or not urlsplit(text).hostname):
        raise click.BadParameter("give an address such as http://prometheus.example.com:9090")
    return text


@monitoring.command()
@click.option("--storage", default="5Gi", show_default=True, callback=_size, help="Size of Prometheus' volume.")
@click.option(
    "--service-type",
    type=click.Choice(["LoadBalancer", "NodePort", "ClusterIP"]),
    default="LoadBalancer",
    show_default=True,
    help="How Grafana is exposed. ClusterIP keeps it inside the cluster.",
)
@click.option(
    "--prometheus-url",
    default="",
    metavar="URL",
    callback=_url,
    help="Use this Prometheus instead of installing one. The URL may contain USER:PASSWORD@.",
)
@click.option("--grafana-image", default=GRAFANA_IMAGE, show_default=True, help="Grafana's image.")
@click.option("--prometheus-image", default=PROMETHEUS_IMAGE, show_default=True, help="Image of Prometheus 3.")
@duration_option("--timeout", default=300, text="How long to wait for the pods.")
@format_option
@click.pass_obj
def install(session: Session, /, timeout: float, output: str, **settings: Any) -> None:
    """Install or update Prometheus and Grafana, and print Grafana's address and password.

    Both run in the namespace steersman-monitoring, with Steersman's alerting rules and dashboards. Running the command
    again keeps the data and the password, and resets the options that you leave out.

    \b
    Examples:
      steer monitoring install
      steer monitoring install --storage 50Gi --service-type ClusterIP
    """

    async def work(client: AsyncClient) -> Status | None:
        await installation.install(client, Settings(**settings))
        progress = partial(click.echo, err=True)
        current = await installation.wait(client, timeout, progress)
        if current is not None and all(part.ready for part in current.parts):
            return await installation.check_data_source(client, current, progress)
        return current

    _report(session.run(work), output)


@monitoring.command()
@format_option
@click.pass_obj
def status(session: Session, output: str) -> None:
    """Print Grafana's address and password, and what is not ready.

    \b
    Examples:
      steer monitoring status
    """
    _report(session.run(installation.status), output)


def _report(current: Status | None, output: str) -> None:
    if current is None:
        raise click.ClickException("Grafana is not installed in this cluster. Run `steer monitoring install`.")
    print_outcome(output, current.document(), *current.lines())
    if not all(part.ready for part in current.parts):
        raise click.exceptions.Exit(1)
