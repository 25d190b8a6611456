"""The kubelet's image credential providers: programs that are asked for a registry's credentials before a pull.

The configuration and the protocol are Kubernetes' (kubelet.config.k8s.io and credentialprovider.kubelet.k8s.io), so the
providers for ECR, ACR and GCR work as they are. One extension: the `matchImages` entry "**" matches every image.

`tokenAttributes` is not supported. The username `<token>` marks an identity token. If a provider fails, the pull
continues without it. The agent's `--image-credential-provider-bin-dir` names the directory of the programs.
"""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Any, Literal

import msgspec
import yaml

from steersman.clock import Clock
from steersman_common.text.durations import parse_duration
from steersman_node.host.isolation import in_thread
from steersman_node.pods.credentials import MALFORMED, matches, matching_auths, parse_auths, scope_of
from steersman_node.runtime.images.reference import parse
from steersman_node.runtime.interface import RegistryAuth

EVERY_IMAGE = "**"
TIMEOUT_S = 60.0  # the time limit for a provider, as in the kubelet
CONFIG_SUFFIXES = (".json", ".yaml", ".yml")  # the files that are read from a configuration directory


class ProviderError(Exception):
    """A provider's configuration is invalid, or the provider failed."""


class _Variable(msgspec.Struct, forbid_unknown_fields=True):
    name: str
    value: str = ""


class _Provider(msgspec.Struct, rename="camel", forbid_unknown_fields=True):
    name: Annotated[str, msgspec.Meta(pattern=r"^[^/\s]+$")]
    match_images: Annotated[list[str], msgspec.Meta(min_length=1)]
    default_cache_duration: str
    api_version: Literal[
        "credentialprovider.kubelet.k8s.io/v1",
        "credentialprovider.kubelet.k8s.io/v1beta1",
        "credentialprovider.kubelet.k8s.io/v1alpha1",
    ]
    args: list[str] | None = None
    env: list[_Variable] | None = None
    token_attributes: dict[str, Any] | None = None


class _Configuration(msgspec.Struct, rename="camel", forbid_unknown_fields=True):
    api_version: Literal["kubelet.config.k8s.io/v1", "kubelet.config.k8s.io/v1beta1", "kubelet.config.k8s.io/v1alpha1"]
    kind: Literal["CredentialProviderConfig"]
    providers: Annotated[list[_Provider], msgspec.Meta(min_length=1)]


class _Response(msgspec.Struct, rename="camel"):
    api_version: str
    kind: Literal["CredentialProviderResponse"]
    cache_key_type: Literal["Image", "Registry", "Global"]
    cache_duration: str | None = None
    auth: dict[str, dict[str, Any]] | None = None


class CredentialProvider:
    """Runs one provider, and caches its responses for as long as the provider allows."""

    def __init__(self, settings: _Provider, program: Path, clock: Clock) -> None:
        self.name = settings.name
        self._settings = settings
        self._program = program
        self._clock = clock
        self._default_cache_s = parse_duration(settings.default_cache_duration)
        self._cache: dict[str, tuple[float, list[tuple[str, RegistryAuth]]]] = {}  # (expiry, credentials) by cache key
        self._turns: dict[str, asyncio.Lock] = {}  # by registry: pods that start together share a cached answer

    async def auths(self, image: str) -> list[RegistryAuth]:
        """The provider's credentials for an image, the most specific first.

        Raises:
            ProviderError: the provider failed.
            RuntimeFailure: the image's name is invalid.
        """
        reference = parse(image)
        patterns = self._settings.match_images
        if not any(
            pattern == EVERY_IMAGE or matches(scope_of(pattern), reference.domain, reference.path)
            for pattern in patterns
        ):
            return []
        keys = {"Image": reference.repository, "Registry": reference.domain, "Global": ""}
        async with self._turns.setdefault(reference.domain, asyncio.Lock()):
            now = self._clock.monotonic()
            self._cache = {key: entry for key, entry in self._cache.items() if entry[0] > now}
            for key in keys.values():
                if key in self._cache:
                    return matching_auths(image, self._cache[key][1])
            try:
                response = await in_thread(self._run, reference.repository)
                entries = parse_auths(response.auth or {})
                cache_s = (
                    self._default_cache_s
                    if response.cache_duration is None
                    else parse_duration(response.cache_duration)
                )
            except (OSError, *MALFORMED) as error:
                cause = f"timed out after {TIMEOUT_S:.0f}s" if isinstance(error, TimeoutError) else error
                raise ProviderError(
                    f"credential provider {self.name} failed for {reference.repository}: {cause}"
                ) from error
            self._cache[keys[response.cache_key_type]] = now + cache_s, entries
        return matching_auths(image, entries)

    def _run(self, repository: str) -> _Response:
        settings = self._settings
        request = {"apiVersion": settings.api_version, "kind": "CredentialProviderRequest", "image": repository}
        with subprocess.Popen(
            [self._program, *(settings.args or ())],
            env={**os.environ, **{variable.name: variable.value for variable in settings.env or ()}},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            start_new_session=True,
        ) as process:
            try:
                output, errors = process.communicate(msgspec.json.encode(request) + b"\n", TIMEOUT_S)
            except subprocess.TimeoutExpired:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                raise TimeoutError from None
        if process.returncode:
            raise ValueError(f"exit code {process.returncode}: {errors.decode(errors='replace').strip()[-500:]}")
        response = msgspec.json.decode(output, type=_Response)
        if response.api_version != settings.api_version:
            raise ValueError(f"its response has apiVersion {response.api_version}, expected {settings.api_version}")
        return response


def load_providers(configuration: Path, bin_dir: Path, clock: Clock) -> tuple[CredentialProvider, ...]:
    """The providers in a configuration file, or in the files of a directory. Raises ProviderError."""
    files = [configuration]
    if configuration.is_dir():
        files = sorted(file for file in configuration.iterdir() if file.suffix in CONFIG_SUFFIXES)
    providers: dict[str, CredentialProvider] = {}
    for file in files:
        try:
            for settings in _read(file).providers:
                program = bin_dir.absolute() / settings.name
                if settings.name in providers:
                    raise ValueError(f"provider {settings.name} is listed twice")
                if settings.token_attributes is not None:
                    raise ValueError(f"provider {settings.name}: tokenAttributes is not supported; remove it")
                if not (program.is_file() and os.access(program, os.X_OK)):
                    raise ValueError(f"provider {settings.name}: {program} is not an executable file")
                providers[settings.name] = CredentialProvider(settings, program, clock)
        except (OSError, ValueError, yaml.YAMLError, msgspec.MsgspecError) as error:
            raise ProviderError(f"{file}: {error}") from error
    if not providers:
        raise ProviderError(f"{configuration} contains no {', '.join(CONFIG_SUFFIXES)} file")
    return tuple(providers.values())


def _read(file: Path) -> _Configuration:
    text = file.read_text(encoding="utf-8-sig")
    try:
        document = msgspec.json.decode(text)  # JSON may be indented with tabs, which YAML forbids
    except msgspec.DecodeError:
        document = yaml.safe_load(text)
    return msgspec.convert(document, _Configuration)
