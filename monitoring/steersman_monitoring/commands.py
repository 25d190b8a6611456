"""`steer monitoring`: run Prometheus and Grafana in the cluster."""

from __future__ import annotations

import re
from dataclasses import asdict, replace
from functools import partial
from typing import Any, Final
from urllib.parse import urlsplit

import click
from click.core import ParameterSource

from steersman import quantity
from steersman.client import AsyncClient
from steersman_cli.framework.output import format_option, print_line, print_outcome
from steersman_cli.framework.session import Session
from steersman_cli.framework.units import duration_option
from steersman_monitoring import delivery, edits, images, installation, removal, verification
from steersman_monitoring.alertmanager.configuration import Notifications
from steersman_monitoring.alertmanager.integration import NotificationError
from steersman_monitoring.images import image_options
from steersman_monitoring.options import NONE, choose_notifications, notification_options
from steersman_monitoring.settings import INSTALLED_URL, Settings, recorded
from steersman_monitoring.state import Status

NOT_INSTALLED: Final = "Monitoring is not installed in this cluster. Run `steer monitoring install`."


@click.group()
def monitoring() -> None:
    """Run Prometheus and Grafana in the cluster, and get notified of alerts.

    \b
    Examples:
      steer monitoring install
      steer monitoring status
      steer monitoring test
    """


def _size(_context: click.Context, _parameter: click.Parameter, text: str) -> str:
    try:
        if quantity.parse(text) >= quantity.parse("100Mi"):
            return text
    except ValueError:
        pass
    raise click.BadParameter(f"{text!r} is not a size of at least 100Mi, such as 20Gi")


def _url(_context: click.Context, _parameter: click.Parameter, text: str) -> str:
    if text == NONE or text.rstrip("/") == INSTALLED_URL:
        return ""
    if text and (urlsplit(text).scheme not in ("http", "https") or not urlsplit(text).hostname):
        raise click.BadParameter("give an address such as http://prometheus.example.com:9090")
    return text


def _host(_context: click.Context, _parameter: click.Parameter, text: str) -> str:
    if text in ("", NONE):
        return ""
    if not re.fullmatch(r"(?:[a-z0-9][a-z0-9-]{0,62}\.)+[a-z][a-z0-9-]{0,62}", text.lower()):
        raise click.BadParameter("give a DNS name such as grafana.example.com, without https:// and without a port")
    return text.lower()


@monitoring.command()
@notification_options
@click.option("--storage", default="5Gi", show_default=True, callback=_size, help="Size of Prometheus' volume.")
@click.option(
    "--service-type",
    type=click.Choice(["LoadBalancer", "NodePort", "ClusterIP"]),
    help="Type of Grafana's Service. The first two serve its login to the network over plain HTTP.  "
    "[default: ClusterIP, or LoadBalancer in a lab]",
)
@click.option(
    "--host",
    default="",
    metavar="NAME",
    callback=_host,
    help="Publish Grafana under this host name, with HTTPS. `none` ends that.",
)
@click.option(
    "--prometheus-url",
    default="",
    metavar="URL",
    callback=_url,
    help="Use this Prometheus instead of installing one. The URL may contain USER:PASSWORD@. `none` installs one again.",
)
@image_options
@duration_option(
    "--timeout", default=300, text="How long to wait for the pods, not counting the download of their images."
)
@format_option
@click.pass_obj
def install(session: Session, /, timeout: float, output: str, **options: Any) -> None:
    """Install or update Prometheus and Grafana, and print Grafana's address and password.

    Both run in the namespace steersman-monitoring, with Steersman's alerting rules and dashboards. The autoscaler is
    connected to Prometheus. With a receiver, Alertmanager runs too, and a standby on another node reports the failure
    of Prometheus' node.

    Running the command again keeps the data, the password and the options that you leave out. Default images follow
    the release.

    Outside a lab, Grafana is reachable only through `steer port-forward`, unless you publish it with --host.

    \b
    Examples:
      steer monitoring install
      steer monitoring install --notify https://hooks.slack.com/services/T000/B000/XXXX
      steer monitoring install --storage 50Gi --host grafana.example.com
    """
    context = click.get_current_context()
    receivers = {name: options.pop(name) for name in ("notify", "alertmanager_config", "heartbeat_url")}
    given = {
        name: value
        for name, value in options.items()
        if context.get_parameter_source(name) is not ParameterSource.DEFAULT
    }

    async def work(client: AsyncClient) -> Status | None:
        installed = Settings(**await installation.installed_settings(client))
        chosen = replace(installed, notifications=choose_notifications(installed.notifications, **receivers), **given)
        if chosen.host and not installed.host and "service_type" not in given:
            chosen = replace(chosen, service_type="ClusterIP")  # HTTPS replaces the address with plain HTTP
        if chosen.prometheus_url != installed.prometheus_url:
            chosen = replace(chosen, prometheus_host="", grafana=True)
        # Only a change of the receivers leaves a Grafana outside the cluster alone.
        if chosen.host or not any(receivers.values()):
            chosen = replace(chosen, grafana=True)
        if "alertmanager_image" in given and not chosen.notifications.enabled:
            _warn("--alertmanager-image has no effect without --notify, --alertmanager-config or --heartbeat-url")
        if chosen.prometheus_url and chosen.notifications != installed.notifications:
            _warn(
                "only the standby gets these notification settings. If Ansible, Vagrant or `steer lab up --monitoring` "
                "set up your Prometheus, run it again to copy them to Prometheus' host"
            )
        await _say_what_is_kept(client, installed, chosen)
        for warning in await installation.install(client, chosen):
            _warn(warning)
        current = await installation.wait(client, timeout, _progress)
        if current is not None and chosen.notifications != installed.notifications:
            earlier = replace(chosen, notifications=installed.notifications)
            await _revert_if_refused(client, current, earlier, timeout)
        if current is None or not current.ready:
            return current
        return await verification.check_installation(client, session.registry_config(), current, _progress, chosen)

    try:
        current = session.run(work)
    except (installation.ShrinkError, NotificationError) as error:
        raise click.ClickException(str(error)) from None
    _report(current, output)


async def _say_what_is_kept(client: AsyncClient, installed: Settings, chosen: Settings) -> None:
    before, after = installed.notifications, chosen.notifications
    if before.has_receivers and (before.urls, before.own_config) == (after.urls, after.own_config):
        _progress("keeping the receivers")
    if before.heartbeat_url and before.heartbeat_url == after.heartbeat_url:
        _progress("keeping the heartbeat")
    for name, default in images.DEFAULTS.items():
        if default != getattr(installed, name) == getattr(chosen, name):
            option = f"--{name.replace('_', '-')}"
            _progress(f"keeping your image {getattr(chosen, name)}. `{option} {default}` follows the release again")
    if installed.prometheus_url and installed.prometheus_url == chosen.prometheus_url:
        _progress("keeping the Prometheus of --prometheus-url. `--prometheus-url none` installs one instead")
    if not chosen.prometheus_url and await edits.own_alerting(client):
        _progress(
            "keeping your section `alerting` in the ConfigMap prometheus. Your Alertmanager should route the alert "
            "Watchdog to no receiver, because it always fires"
        )


async def _revert_if_refused(client: AsyncClient, current: Status, earlier: Settings, timeout: float | None) -> None:
    """Only Alertmanager can check its configuration. If it refuses the new one, the earlier receivers must work again."""
    crash = next((part.alertmanager_crash for part in current.parts if part.alertmanager_crash), "")
    if not crash:
        return
    _progress("Alertmanager does not start: putting the earlier notification settings back")
    await installation.install(client, earlier)
    reverted = await installation.wait(client, timeout, _progress)
    outcome = [NOT_INSTALLED] if reverted is None else reverted.problems() or ["Monitoring runs again."]
    raise click.ClickException(
        "\n".join((f"the earlier notification settings were put back, because {crash}", *outcome))
    )


@monitoring.command()
@format_option
@click.pass_obj
def status(session: Session, output: str) -> None:
    """Print Grafana's address and password, and what is not ready.

    It also shows whether the autoscaler reaches Prometheus, and lists the receivers without their credentials. The
    exit code is 1 if a part is not ready, or if a receiver does not get its messages.

    \b
    Examples:
      steer monitoring status
    """

    async def work(client: AsyncClient) -> Status | None:
        current = await installation.status(client)
        if current is None:
            return None
        return await verification.check_receivers(
            client, await verification.check_autoscaler(session.registry_config(), current)
        )

    _report(session.run(work), output)


@monitoring.command()
@format_option
@click.pass_obj
def test(session: Session, output: str) -> None:
    """Send a test message to every receiver, and fail if one does not accept it.

    Each receiver gets one message from Prometheus' Alertmanager, and one from the standby's.

    \b
    Examples:
      steer monitoring test
    """

    async def work(client: AsyncClient) -> list[dict[str, str]]:
        current = await installation.status(client)
        if current is None:
            raise click.ClickException("Monitoring is not installed. Run `steer monitoring install --notify URL`.")
        notifications = (await recorded(client)).get("notifications", Notifications())
        if not notifications.enabled:
            own = " This command does not test an Alertmanager that you run yourself." if current.receivers else ""
            raise click.ClickException(f"There is no receiver.{own} Run `steer monitoring install --notify URL`.")
        for warning in current.warnings:
            _warn(warning)
        if not current.is_external:
            for name in edits.describe_alertmanagers(await edits.own_alerting(client)):
                _warn(f"{name} is not tested")
        by_sender = await delivery.send_test(client, current, notifications)
        return [{"sender": sender, **asdict(result)} for sender, results in by_sender.items() for result in results]

    results = session.run(work)
    lines = [
        f"{result['receiver']}: NOT delivered from {result['sender']}: {result['error']}"
        if result["error"]
        else f"{result['receiver']}: delivered from {result['sender']}"
        for result in results
    ]
    print_outcome(output, {"deliveries": results}, *lines)
    if any(result["error"] for result in results):
        raise click.exceptions.Exit(1)


@monitoring.command()
@click.option("--delete-data", is_flag=True, help="Also delete the metrics, and Grafana's users and dashboards.")
@format_option
@click.pass_obj
def uninstall(session: Session, delete_data: bool, output: str) -> None:
    """Remove Prometheus, Grafana and the receivers, and disconnect the autoscaler.

    The volumes stay unless you pass --delete-data. Objects that you added to the namespace always stay.

    \b
    Examples:
      steer monitoring uninstall
      steer monitoring uninstall --delete-data
    """
    outcome = session.run(partial(removal.uninstall, delete_data=delete_data))
    for warning in outcome.warnings:
        _warn(warning)
    print_outcome(output, asdict(outcome), *outcome.lines())


def _progress(text: str) -> None:
    print_line(text, err=True)


def _warn(text: str) -> None:
    click.echo(f"warning: {text}", err=True)


def _report(current: Status | None, output: str) -> None:
    if current is None:
        raise click.ClickException(NOT_INSTALLED)
    for warning in current.warnings:
        _warn(warning)
    if any(part.alertmanager_crash for part in current.parts):  # an interrupted installation has reverted nothing
        _warn(
            "no message is sent while Alertmanager does not start. Give working settings to "
            "`steer monitoring install`, with --notify or --alertmanager-config"
        )
    print_outcome(output, current.document(), *current.lines())
    if not current.ready or current.failing_receivers:
        raise click.exceptions.Exit(1)
