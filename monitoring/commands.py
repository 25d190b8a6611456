"""`steer monitoring`: run Prometheus and Grafana in the cluster."""

from __future__ import annotations

from functools import partial
from typing import Any
from urllib.parse import urlsplit

import click
from click.core import ParameterSource

from monitoring import installation, verification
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
@click.option(
    "--prometheus-image",
    default=PROMETHEUS_IMAGE,
    show_default=True,
    help="Image of Prometheus 3, or of Prometheus 2 with a tag such as v2.55.1.",
)
@duration_option(
    "--timeout", default=300, text="How long to wait for the pods, not counting the download of their images."
)
@format_option
@click.pass_obj
def install(session: Session, /, timeout: float, output: str, **settings: Any) -> None:
    """Install or update Prometheus and Grafana, and print Grafana's address and password.

    Both run in the namespace steersman-monitoring, with Steersman's alerting rules and dashboards. Running the command
    again keeps the data, the password, the volume's size and the Service's type. It resets the other options that you
    leave out.

    \b
    Examples:
      steer monitoring install
      steer monitoring install --storage 50Gi --service-type ClusterIP
    """
    context = click.get_current_context()
    given = {
        name: value
        for name, value in settings.items()
        if context.get_parameter_source(name) is not ParameterSource.DEFAULT
    }

    async def work(client: AsyncClient) -> Status | None:
        chosen = Settings(**{**settings, **await installation.installed_settings(client), **given})
        try:
            await installation.install(client, chosen)
        except installation.ShrinkError as error:
            raise click.ClickException(str(error)) from None
        progress = partial(click.echo, err=True)
        current = await installation.wait(client, timeout, progress)
        if current is None or not current.ready:
            return current
        if not chosen.prometheus_url:
            current = await verification.check_targets(client, current, progress)
        return await verification.check_data_source(client, current, progress, external=bool(chosen.prometheus_url))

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
    for warning in current.warnings:
        click.echo(f"warning: {warning}", err=True)
    print_outcome(output, current.document(), *current.lines())
    if not current.ready:
        raise click.exceptions.Exit(1)
