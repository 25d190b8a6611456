"""Credentials that come from programs and files: the kubelet's providers, and what `docker login` has stored."""

import base64
import json
import os

import pytest
import yaml

from steersman.clock import ManualClock
from steersman_common.images.logins import Credentials, lookup
from steersman_node.pods import credentialproviders
from steersman_node.pods.credentialproviders import ProviderError, load_providers

API_VERSION = "credentialprovider.kubelet.k8s.io/v1"
JO = {"username": "jo", "password": "secret"}


def program(path, script):
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)


class Plugin:
    """A provider that logs its requests."""

    def __init__(self, directory):
        self.directory, self.clock = directory, ManualClock()
        self.log = directory / "requests"
        self.log.touch()

    def load(self, response=None, script="", dump=yaml.safe_dump, **settings):
        answer = {"apiVersion": API_VERSION, "kind": "CredentialProviderResponse", "cacheKeyType": "Registry"}
        program(self.directory / "plugin", script or 'cat >> "$1"; echo "$ANSWER"')
        provider = {
            "name": "plugin",
            "matchImages": ["*.ecr.test"],
            "defaultCacheDuration": "1h0m0s",
            "apiVersion": API_VERSION,
            "args": [str(self.log)],
            "env": [
                {"name": "ANSWER", "value": json.dumps({**answer, "auth": {"*.ecr.test": JO}, **(response or {})})}
            ],
            **settings,
        }
        config = {"apiVersion": "kubelet.config.k8s.io/v1", "kind": "CredentialProviderConfig", "providers": [provider]}
        (self.directory / "config").write_text(dump(config))
        return load_providers(self.directory / "config", self.directory, self.clock)[0]

    def requests(self):
        return [json.loads(line) for line in self.log.read_text().splitlines()]


@pytest.fixture
def plugin(tmp_path):
    return Plugin(tmp_path)


async def test_a_provider_is_asked_for_the_images_that_it_matches(plugin):
    provider = plugin.load(dump=lambda config: json.dumps(config, indent="\t"))
    assert await provider.auths("nginx") == []
    assert await provider.auths("eu.ecr.test/team/app:1") == [Credentials("jo", "secret")]
    assert plugin.requests() == [
        {"apiVersion": API_VERSION, "kind": "CredentialProviderRequest", "image": "eu.ecr.test/team/app"}
    ]


@pytest.mark.parametrize(
    ("response", "runs"),
    [
        ({"cacheKeyType": "Image"}, 3),
        ({"cacheKeyType": "Registry"}, 2),
        ({"cacheKeyType": "Global", "cacheDuration": "59m59.5s"}, 1),
        ({"cacheKeyType": "Global", "cacheDuration": "0s"}, 4),
    ],
)
async def test_an_answer_is_cached_as_the_provider_says(plugin, response, runs):
    provider = plugin.load(response)
    for image in ("eu.ecr.test/a:1", "eu.ecr.test/a:2", "eu.ecr.test/b", "us.ecr.test/a"):
        assert await provider.auths(image)
    assert len(plugin.requests()) == runs
    plugin.clock.advance(3600)
    await provider.auths("eu.ecr.test/a:1")
    assert len(plugin.requests()) == runs + 1


async def test_two_stars_match_every_image_and_an_answer_may_be_an_identity_token(plugin):
    auth = {"docker.io": {"username": "<token>", "password": "refresh"}}
    provider = plugin.load({"auth": auth}, matchImages=["**"])
    assert await provider.auths("nginx") == [Credentials(identity_token="refresh")]
    assert await provider.auths("a.b.c.test:5000/app") == []
    assert len(plugin.requests()) == 2


@pytest.mark.parametrize("auth", [{}, None])
async def test_an_answer_may_be_empty(plugin, auth):
    assert await plugin.load({"auth": auth}).auths("eu.ecr.test/app") == []


@pytest.mark.parametrize(
    ("script", "problem"),
    [
        ("echo no role >&2; exit 3", "exit code 3: no role"),
        ("echo {}", "missing required field"),
        ("sleep 1000", "timed out after"),
    ],
)
async def test_a_providers_failure_is_explained(plugin, monkeypatch, script, problem):
    if "sleep" in script:
        monkeypatch.setattr(credentialproviders, "TIMEOUT_S", 0.05)
    with pytest.raises(ProviderError, match=f"credential provider plugin failed for eu.ecr.test/app: .*{problem}"):
        await plugin.load(script=script).auths("eu.ecr.test/app")


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({"name": "absent"}, "absent is not an executable file"),
        ({"name": "../plugin"}, r"providers\[0\].name"),
        ({"matchImage": []}, "unknown field `matchImage`"),
        ({"defaultCacheDuration": "1 hour"}, "is not a duration"),
        ({"tokenAttributes": {}}, "tokenAttributes is not supported"),
    ],
)
def test_an_invalid_configuration_is_refused(plugin, settings, problem):
    with pytest.raises(ProviderError, match=problem):
        plugin.load(**settings)


# --- docker login ---


@pytest.fixture
def home(tmp_path, monkeypatch):
    for name in ("DOCKER_CONFIG", "REGISTRY_AUTH_FILE", "XDG_CONFIG_HOME"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path / "run"))
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}{os.environ['PATH']}")
    return tmp_path


def write(file, auths=None, **more):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(json.dumps({"auths": auths or {}, **more}))


def entry(pair):
    return {"auth": base64.b64encode(pair.encode()).decode()}


def test_dockers_keys_are_understood(home):
    auths = {
        "https://index.docker.io/v1/access-token": entry("desktop:internal"),
        "https://index.docker.io/v1/": entry("hub:pass:word"),
        "https://old.test/v2/": JO,
        "acr.test": {**entry("00000000-0000-0000-0000-000000000000:"), "identitytoken": "refresh"},
    }
    write(home / ".docker/config.json", auths)
    assert lookup("docker.io") == lookup("registry-1.docker.io") == ("hub", "pass:word")
    assert lookup("old.test") == ("jo", "secret")
    assert lookup("acr.test") == ("<token>", "refresh")
    assert lookup("old.test:5000") is None


def test_podmans_logins_come_first_and_may_be_for_a_namespace(home, monkeypatch):
    write(home / "docker/config.json", {"r.test": entry("docker:p")})
    monkeypatch.setenv("DOCKER_CONFIG", str(home / "docker"))
    write(home / "run/containers/auth.json", {"r.test/team": entry("team:p"), "docker.io": entry("podman:p")})
    assert [lookup(name)[0] for name in ("r.test/team/app", "r.test/teams/app", "docker.io")] == [
        "team",
        "docker",
        "podman",
    ]
    write(home / "chosen.json", {"r.test": entry("chosen:p")})
    monkeypatch.setenv("REGISTRY_AUTH_FILE", str(home / "chosen.json"))
    assert lookup("r.test") == ("chosen", "p")


def test_credential_helpers_are_asked(home, caplog):
    known = """printf '{"Username": "store", "Secret": "%s"}' "$server" """
    unknown = "echo credentials not found in native keychain; exit 1"
    program(home / "docker-credential-store", f"server=$(cat); case $server in https*) {known};; *) {unknown};; esac")
    program(home / "docker-credential-cloud", """echo '{"Username": "<token>", "Secret": "refresh"}'""")
    write(home / ".docker/config.json", credsStore="store", credHelpers={"cloud.test": "cloud"})
    assert lookup("docker.io") == ("store", "https://index.docker.io/v1/")
    assert lookup("cloud.test") == ("<token>", "refresh")
    assert lookup("other.test") is None
    assert caplog.text == ""


def test_a_missing_helper_and_a_damaged_file_are_warned_of(home, caplog):
    write(home / ".docker/config.json", {"r.test": JO}, credsStore="absent.exe")
    write(home / "run/containers/auth.json", ["not a map"], credHelpers="neither")
    assert lookup("r.test") == ("jo", "secret")
    assert "docker-credential-absent.exe is not in PATH" in caplog.text
    assert "auth.json" in caplog.text
