import pytest

from steersman_cli.packages import repositories
from steersman_cli.packages.charts import ChartError, is_in_repository


@pytest.fixture(autouse=True)
def helm_home(tmp_path, monkeypatch):
    monkeypatch.setenv("HELM_REPOSITORY_CONFIG", str(tmp_path / "helm" / "repositories.yaml"))
    monkeypatch.chdir(tmp_path)


def test_charts_are_folders_addresses_or_names_in_known_repositories(tmp_path):
    repositories.save([{"name": "stable", "url": "https://charts.example.com"}])
    (tmp_path / "web").mkdir()
    assert not is_in_repository("web")
    assert not is_in_repository("oci://registry.example.com/web")
    assert is_in_repository("stable/redis")
    with pytest.raises(ChartError, match="stable"):
        is_in_repository("other/redis")


def test_repositories_are_kept_for_their_owner_alone():
    assert repositories.repositories() == []
    repositories.save([{"name": "a", "url": "https://a.example.com", "password": "secret"}])
    assert repositories.path().stat().st_mode & 0o077 == 0
    assert repositories.repositories()[0]["password"] == "secret"
