import pytest

from steersman_cli.packages import repositories
from steersman_cli.packages.charts import ChartError, ChartName, chart_name, merged, read_values


@pytest.fixture(autouse=True)
def helm_home(tmp_path, monkeypatch):
    monkeypatch.setenv("HELM_REPOSITORY_CONFIG", str(tmp_path / "helm" / "repositories.yaml"))
    monkeypatch.chdir(tmp_path)


def test_charts_are_folders_addresses_or_names_in_known_repositories(tmp_path):
    repositories.save([{"name": "stable", "url": "https://charts.example.com"}])
    (tmp_path / "web").mkdir()
    assert chart_name("web") == ChartName("web")
    assert chart_name("oci://registry.example.com/web") == ChartName("oci://registry.example.com/web")
    assert chart_name("stable/redis") == ChartName("redis", "https://charts.example.com")
    assert chart_name("redis", "https://other.example.com") == ChartName("redis", "https://other.example.com")
    with pytest.raises(ChartError, match="stable"):
        chart_name("other/redis")


def test_values_are_joined_and_lists_replaced(tmp_path):
    (tmp_path / "a.yaml").write_text("web: {port: 80, hosts: [a]}\n")
    (tmp_path / "b.yaml").write_bytes("web: {hosts: [b]}\n".encode("utf-16"))  # as PowerShell saves it
    assert read_values(["a.yaml", "b.yaml"]) == {"web": {"port": 80, "hosts": ["b"]}}
    assert merged({"a": {"b": 1}}, {"a": None}) == {"a": None}


@pytest.mark.parametrize(("text", "why"), [("- 1\n", "mapping"), ("a: [\n", "bad.yaml")])
def test_files_that_hold_no_values_are_named(tmp_path, text, why):
    (tmp_path / "bad.yaml").write_text(text)
    with pytest.raises(ChartError, match=why):
        read_values(["bad.yaml"])


def test_repositories_are_kept_for_their_owner_alone():
    assert repositories.repositories() == []
    repositories.save([{"name": "a", "url": "https://a.example.com", "password": "secret"}])
    assert repositories.path().stat().st_mode & 0o077 == 0
    assert repositories.repositories()[0]["password"] == "secret"
