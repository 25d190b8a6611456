"""A service whose settings name Docker's resolver gets a warning, and still starts."""

import os

import pytest

from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import Project

NGINX = "server {\n  resolver 127.0.0.11 valid=30s;\n}\n"


def warnings(service, **sections):
    project = Project("p", {"services": {"web": {"image": "x", **service}}, **sections}, ())
    findings = [finding for finding in convert(project, local=True).findings if "127.0.0.11" in finding.reason]
    assert not any(finding.unsafe for finding in findings)
    return {finding.path[-1]: finding.reason for finding in findings}


def bind(source):
    return {"volumes": [{"type": "bind", "source": str(source), "target": "/etc/nginx/conf.d"}]}


@pytest.mark.parametrize("mounted", ["sites/default", "sites", "."])
def test_a_mounted_file_is_named_with_its_line(tmp_path, mounted):
    (tmp_path / "sites").mkdir()
    (tmp_path / "sites/default").write_text(NGINX)
    assert f"{tmp_path}/sites/default:2" in warnings(bind(tmp_path / mounted))["volumes"]


def test_a_build_context_is_searched(tmp_path):
    (tmp_path / "default.conf.template").write_text(NGINX)
    assert "default.conf.template:2" in warnings({"build": {"context": str(tmp_path)}})["build"]


def test_a_config_is_searched():
    assert list(warnings({"configs": [{"source": "site"}]}, configs={"site": {"content": NGINX}})) == ["configs"]


@pytest.mark.parametrize(
    "service",
    [{"environment": {"RESOLVER": "127.0.0.11:53"}}, {"command": ["--dns=127.0.0.11"]}, {"dns": ["127.0.0.11"]}],
)
def test_the_services_own_keys_are_searched(service):
    assert list(warnings(service)) == list(service)


@pytest.mark.parametrize("text", ["# resolver 127.0.0.11;", "resolver 127.0.0.110;", "resolver 10.127.0.0.11;"])
def test_comments_and_other_addresses_get_no_warning(tmp_path, text):
    (tmp_path / "site.conf").write_text(text)
    assert not warnings(bind(tmp_path))


def test_logs_and_pipes_are_not_read(tmp_path):
    (tmp_path / "error.log").write_text(NGINX)
    os.mkfifo(tmp_path / "pipe.conf")
    assert not warnings(bind(tmp_path))
