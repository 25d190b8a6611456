"""Looks up a registry's endpoints: its mirrors, its own address, and the certificates for each.

The configuration is containerd's (see its hosts.md): a directory for each registry, named after its host.

    DIRECTORY/registry.example.org/ca.crt       a CA to trust; NAME.cert and NAME.key are a client certificate
    DIRECTORY/docker.io/hosts.toml              mirrors, tried in order before the registry itself
    DIRECTORY/_default/                         for every registry that has no directory

It is read at every pull, so a change needs no restart.

Nodes read the directories of `--registry-config-dir`, and a lab's nodes those of the machine. `steer image pull` and
`push` first look in ~/.config/containers/certs.d, ~/.docker/certs.d and /etc/containers/certs.d.
"""

from __future__ import annotations

import logging
import os
import ssl
import tomllib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from steersman_common.images.dialing import describe
from steersman_common.images.errors import RegistryError
from steersman_common.images.proxies import is_loopback
from steersman_common.images.reference import DEFAULT_DOMAIN
from steersman_common.images.transport import Endpoint, Origin
from steersman_common.transport.tls import client_context

log = logging.getLogger("steersman.images")

DEFAULT_DIRECTORIES: Final = (Path("/etc/containerd/certs.d"), Path("/etc/docker/certs.d"))
DOCKER_HUB: Final = "registry-1.docker.io"
HOST_KEYS: Final = frozenset(("capabilities", "ca", "client", "skip_verify", "header", "override_path"))
ALL_CAPABILITIES: Final = ("pull", "resolve", "push")


@dataclass(frozen=True, slots=True)
class Hosts:
    """The registry configuration of a machine.

    Attributes:
        directories: the first one that has an entry for a registry is used.
        mirrors: URLs by registry. Requests for a listed registry go only to those URLs.
    """

    directories: Sequence[Path] = ()
    mirrors: Mapping[str, Sequence[str]] = field(default_factory=dict)

    def endpoints(self, domain: str, capability: str = "resolve") -> list[Endpoint]:
        """The endpoints to try, in order, to `resolve` a tag, `pull` by digest or `push`. Raises RegistryError."""
        if domain in self.mirrors:
            return [self._with_certificates(domain, f"{url.rstrip('/')}/v2") for url in self.mirrors[domain]]
        directory = self._directory(domain)
        if directory is not None and (directory / "hosts.toml").is_file():
            return _read(directory / "hosts.toml", domain, capability)
        secure = directory is not None and directory.name != "_default" and bool(_certificates(directory))
        return [self._with_certificates(domain, _own_url(domain, secure=secure))]

    def _directory(self, host: str) -> Path | None:
        names = (host, f"{host.replace(':', '_')}_", "_default")  # Windows has no colon in file names
        places = (root / name for root in self.directories for name in names)
        return next((place for place in places if _is_directory(place)), None)

    def _with_certificates(self, domain: str, url: str) -> Endpoint:
        host = urlsplit(url).netloc
        directory = self._directory(domain if host == DOCKER_HUB else host)
        files = _certificates(directory) if directory is not None else []
        cas = [file for file in files if file.suffix == ".crt"]
        clients = [(file, file.with_suffix(".key")) for file in files if file.suffix == ".cert"]
        tls = partial(_tls, cas, clients, verify=True)
        return Endpoint(url, _namespace(domain, url), tls, client_keys=tuple(key for _, key in clients))


def user_hosts() -> Hosts:
    """The registry configuration of this user and this machine, in the places that Podman, Docker and containerd use."""
    home = Path(os.path.expanduser("~"))  # noqa: PTH111 - Path.home() raises without a home
    directories = (home / ".config/containers/certs.d", home / ".docker/certs.d", Path("/etc/containers/certs.d"))
    return Hosts((*directories, *DEFAULT_DIRECTORIES))


def _is_directory(path: Path) -> bool:
    try:
        return path.is_dir()
    except OSError:  # /etc/docker may be closed to this user
        return False


def _certificates(directory: Path) -> list[Path]:
    return sorted([*directory.glob("*.crt"), *directory.glob("*.cert")])


def _own_url(domain: str, *, secure: bool = False) -> str:
    """Return a registry's own URL. As in Docker, a local registry uses plain HTTP unless it has certificates."""
    origin = Origin.of(f"https://{domain}")
    plain = is_loopback(origin.host) and not secure and not domain.endswith(":443")
    return f"{'http' if plain else 'https'}://{DOCKER_HUB if domain == DEFAULT_DOMAIN else domain}/v2"


def _namespace(domain: str, url: str) -> str:
    """Return the upstream registry to name in requests to a mirror, or "" if `url` is the registry itself."""
    return "" if urlsplit(url).netloc == (DOCKER_HUB if domain == DEFAULT_DOMAIN else domain) else domain


def _read(file: Path, domain: str, capability: str) -> list[Endpoint]:
    """Parse a hosts.toml, and return the endpoints that have a capability. Mirrors come first."""
    try:
        settings = tomllib.loads(file.read_text(encoding="utf-8"))
        mirrors, server = settings.pop("host", {}), settings.pop("server", "")
        if server in ("", f"https://{DEFAULT_DOMAIN}", DEFAULT_DOMAIN):
            server = _own_url(server.removeprefix("https://") or domain, secure=bool(settings))
        endpoints = [
            _endpoint(file, domain, url, table)
            for url, table in (*mirrors.items(), (server, settings))
            if capability in table.get("capabilities", ALL_CAPABILITIES)
        ]
    except (OSError, ValueError, TypeError, AttributeError, IndexError, RegistryError) as error:
        raise RegistryError(f"{file} is invalid: {describe(error)}") from error
    if not endpoints:
        raise RegistryError(f"no host in {file} has the capability {capability!r}")
    return endpoints


def _endpoint(file: Path, domain: str, url: str, table: Mapping[str, Any]) -> Endpoint:
    if unknown := sorted(table.keys() - HOST_KEYS):
        log.warning("%s: ignoring %s; the known keys are %s", file, ", ".join(unknown), ", ".join(sorted(HOST_KEYS)))
    url = (url if "://" in url else f"https://{url}").rstrip("/")
    Origin.of(url)  # validates the URL
    if not table.get("override_path") and not url.endswith("/v2"):
        url += "/v2"
    cas = [file.parent / name for name in _as_list(table.get("ca"))]
    pairs = [_as_list(entry) for entry in _as_list(table.get("client"))]
    clients = [(file.parent / pair[0], file.parent / (pair[-1] or pair[0])) for pair in pairs]
    headers = {name: ", ".join(_as_list(value)) for name, value in table.get("header", {}).items()}
    tls = partial(_tls, cas, clients, verify=not table.get("skip_verify"))
    return Endpoint(url, _namespace(domain, url), tls, headers=headers, client_keys=tuple(key for _, key in clients))


def _as_list(value: Any) -> list[Any]:
    return [value] if isinstance(value, str) else list(value or ())


def _tls(cas: Sequence[Path], clients: Sequence[tuple[Path, Path]], *, verify: bool) -> ssl.SSLContext:
    """Build a TLS context with the system's CAs, the extra `cas` and the client certificates. Raises RegistryError."""
    context = client_context()
    file = None
    try:
        for file in cas:
            context.load_verify_locations(file)
        for file, key in clients:
            context.load_cert_chain(file, key)
    except OSError as error:
        raise RegistryError(f"cannot load the certificate {file}: {describe(error)}") from error
    if not verify:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context
