"""Swarm expands templates such as {{.Task.Slot}}. `steer compose` does not, and names each one."""

import pytest

from tests.unit.cli.compose.conftest import converted

SLOT = "{{.Task.Slot}}"


def keys_with_templates(conversion):
    return [".".join(finding.path) for finding in conversion.findings if "Swarm template" in finding.reason]


@pytest.mark.parametrize(
    ("service", "key"),
    [
        ({"environment": {"ID": SLOT, "UNSET": None}}, "environment.ID"),
        ({"environment": {"TEAM": '{{- index .Service.Labels "team" }}'}}, "environment.TEAM"),
        ({"hostname": "web-{{ .Node.Hostname }}"}, "hostname"),
        ({"volumes": [{"type": "bind", "source": f"/srv/{SLOT}", "target": "/data"}]}, "volumes"),
        ({"volumes": [{"type": "tmpfs", "target": f"/data/{SLOT}"}]}, "volumes"),
    ],
)
def test_a_template_in_a_service_gets_a_warning(service, key):
    assert keys_with_templates(converted({"web": service})) == [f"services.web.{key}"]


@pytest.mark.parametrize(
    ("volume", "key"),
    [
        ({"name": f"data-{SLOT}"}, "name"),
        ({"name": f"data-{SLOT}", "external": True}, "name"),
        ({"labels": {"slot": SLOT}}, "labels.slot"),
        ({"driver_opts": {"type": "nfs", "o": "addr=nas", "device": f":/{SLOT}"}}, "driver_opts.device"),
    ],
)
def test_a_template_in_a_volume_gets_a_warning(volume, key):
    service = {"volumes": [{"type": "volume", "source": "data", "target": "/data"}]}
    assert keys_with_templates(converted({"web": service}, volumes={"data": volume})) == [f"volumes.data.{key}"]


@pytest.mark.parametrize("value", ["{{ .Name }}", "{{ job.Task }}", "{{.Tasks}}", "{{ a }}.Task.Slot"])
def test_a_template_of_the_application_gets_no_warning(value):
    assert converted({"web": {"environment": {"RULE": value}}}).findings == ()
