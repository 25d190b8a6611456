"""What `steer monitoring` says when Alertmanager refuses its configuration, and when nothing is installed."""

import json

import click
import pytest

from steersman.types.core import ContainerStatus
from steersman_monitoring import commands, installation, state
from steersman_monitoring.settings import Settings
from steersman_monitoring.state import Part, Status

REFUSED = Part("prometheus", ready=False, failed=True, alertmanager_crash="alertmanager keeps exiting: no such field")
STARTING = Part("prometheus", ready=False, problem="it starts")
READY = Part("prometheus", ready=True)


async def revert(monkeypatch, *later):
    """Return the error, and the states that the command did not wait for. The last state lasts."""
    remaining = list(later)

    async def status(_client, **_options):
        return Status((remaining.pop(0) if remaining else later[-1],), "", "")

    async def install(*_):
        return []

    monkeypatch.setattr(installation, "status", status)
    monkeypatch.setattr(installation, "install", install)
    monkeypatch.setattr(installation, "POLL_S", 0)
    timeout = None if later[-1].ready else 0.01
    with pytest.raises(click.ClickException) as raised:
        await commands._revert_if_refused(None, Status((REFUSED,), "", ""), Settings(), timeout)
    return raised.value.message, remaining


async def test_after_a_refused_configuration_the_command_waits_until_the_pods_are_back(monkeypatch, capsys):
    message, remaining = await revert(monkeypatch, STARTING, READY)
    assert remaining == []
    assert "no such field" in message
    assert message.endswith("Monitoring runs again.")
    assert "waiting for Prometheus" in capsys.readouterr().err


def test_a_refused_configuration_that_was_not_reverted_has_a_remedy(capsys):
    with pytest.raises(click.exceptions.Exit):
        commands._report(Status((REFUSED,), "", ""), "json")
    assert "no message is sent" in capsys.readouterr().err


async def test_a_pod_that_does_not_come_back_is_named(monkeypatch):
    message, _ = await revert(monkeypatch, STARTING)
    assert message.endswith("Prometheus is not ready: it starts")


@pytest.mark.parametrize("level", ["error", "ERROR"])
def test_alertmanagers_error_is_shown_without_places_in_the_generated_file(level):
    error = "yaml: unmarshal errors:\n  line 31: field a not found in type config.plain\n  line 40: field b not found"
    entry = {"err": error, "file": "/etc/alertmanager/alertmanager.yml", "level": level, "msg": "Loading failed"}
    log = json.dumps(entry, separators=(",", ":")) + '\n{"level":"info","msg":"bye"}'
    status = {
        "name": "alertmanager",
        "restartCount": 2,
        "state": {"waiting": {"reason": "CrashLoopBackOff"}},
        "lastState": {"terminated": {"exitCode": 1, "message": log}},
    }
    crash = state._crash(ContainerStatus.from_dict(status))
    assert crash == "alertmanager keeps exiting with code 1: field a not found in type config.plain; field b not found"


def test_without_an_installation_the_status_names_monitoring():
    with pytest.raises(click.ClickException, match="Monitoring is not installed"):
        commands._report(None, "")
