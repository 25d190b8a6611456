"""Reads one context of a kubeconfig, with kubectl's rules.

With several files, the first one that defines a name wins. Relative paths are relative to the file that contains them. An
exec plug-in runs only if the user has no token and no certificate.
"""

from __future__ import annotations

import atexit
import base64
import json
import os
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import quote, urlsplit

from steersman._files import memfd_create
from steersman._tokens import ExecPlugin, IdToken, LoginError, TokenFile, TokenSource
from steersman.document import Document

_PATH_KEYS: Final = ("certificate-authority", "client-certificate", "client-key", "tokenFile")
_EXEC_EXTENSION: Final = "client.authentication.k8s.io/exec"
_DESCRIPTORS: Final = Path("/proc/self/fd")
_TEMPORARY_NAME: Final = "from-kubeconfig.pem"


class Trust(Enum):
    """What the server's certificate is verified with."""

    CA = auto()
    SYSTEM = auto()  # the kubeconfig names no CA
    NOTHING = auto()  # insecure-skip-tls-verify


@dataclass(frozen=True, slots=True)
class Login:
    """A kubeconfig's authentication settings, apart from its certificates.

    Attributes:
        user: the user's entry, with absolute paths.
        impersonation: headers in lower case.
        server_name: the name to expect in the server's certificate, if not the URL's host.
        presented_name: with `Trust.NOTHING`, a name that is in the certificate. gRPC always checks one.
    """

    user: Document = field(repr=False)
    tokens: TokenSource | None
    impersonation: tuple[tuple[str, str], ...]
    server_name: str
    trust: Trust = Trust.CA
    presented_name: str = ""


class Context(NamedTuple):
    name: str
    server: str
    address: str  # host:port
    namespace: str
    ca: Path
    certificate: Path | None
    key: Path | None
    login: Login


class _Anchor(NamedTuple):
    trust: Trust
    certificates: Path
    presented_name: str = ""


def is_kubeconfig(document: object) -> bool:
    return isinstance(document, dict) and (
        document.get("kind") == "Config" or isinstance(document.get("clusters"), list)
    )


def kubectl_files() -> str:
    """The kubeconfigs that kubectl reads, in the format of $KUBECONFIG."""
    # Unlike pathlib, os.path does not raise for a container's user whose home is unknown.
    return os.environ.get("KUBECONFIG") or os.path.expanduser("~/.kube/config")  # noqa: PTH111


def current_context(documents: Iterable[Document]) -> str:
    """The first current-context that is set, or ""."""
    return next(filter(None, (document.get("current-context") for document in documents)), "")


def select(files: Mapping[Path, Document], name: str) -> Context:
    """The named context, or else the current one. Runs its exec plug-in, if it has one. Raises LoginError."""
    name = name or current_context(files.values())
    if not name:
        raise LoginError("current-context is not set: choose a context with --context")
    context = _entry(files, "context", name)
    cluster = _entry(files, "cluster", context.get("cluster", ""))
    user = _entry(files, "user", context.get("user", ""))
    if cluster.get("proxy-url"):
        raise LoginError("proxy-url is not supported: set the variable https_proxy instead")
    server = str(cluster.get("server") or "").rstrip("/")
    address = _address(server)
    trust, ca, presented_name = _anchor(cluster, server)
    certificate, private_key = _file(user, "client-certificate"), _file(user, "client-key")
    if (certificate is None) != (private_key is None):
        raise LoginError(f'user "{context["user"]}" needs both client-certificate and client-key')
    tokens = _tokens(user)
    if tokens is None and certificate is None:
        if not user.get("exec"):
            raise LoginError(f'user "{context["user"]}" has no client certificate, token or exec plug-in')
        tokens = _plugin(json.dumps([user["exec"], _cluster_info(cluster, trust, ca)]))
        credential = tokens.current()
        if credential.certificate:  # the server ignores a token if there is a client certificate
            certificate, private_key = _in_memory(credential.certificate.encode()), _in_memory(credential.key.encode())
            tokens = None
    login = Login(user, tokens, _impersonation(user), cluster.get("tls-server-name") or "", trust, presented_name)
    return Context(name, server, address, context.get("namespace") or "default", ca, certificate, private_key, login)


def identity(files: Mapping[Path, Document], name: str) -> tuple[Path | None, Path | None]:
    """A context's CA, and the client certificate if that says as whom it acts. Raises LoginError."""
    context = _entry(files, "context", name)
    cluster = _entry(files, "cluster", context.get("cluster", ""))
    user = _entry(files, "user", context["user"]) if context.get("user") else {}
    return _file(cluster, "certificate-authority"), None if _impersonation(user) else _file(user, "client-certificate")


def _entry(files: Mapping[Path, Document], kind: str, name: str) -> Document:
    """Return the named context, cluster or user from the first file that defines it."""
    names = []
    for path, document in files.items():
        for entry in document.get(f"{kind}s") or ():
            if entry.get("name") == name:
                return _with_absolute_paths(entry.get(kind) or {}, path.absolute().parent)
            names.append(str(entry.get("name")))
    raise LoginError(f'{kind} "{name}" does not exist ({kind}s: {", ".join(names) or "none"})')


def _with_absolute_paths(entry: Document, base: Path) -> Document:
    entry = entry | {key: str(base / entry[key]) for key in _PATH_KEYS if entry.get(key)}
    command = (entry.get("exec") or {}).get("command") or ""
    if "/" in command or os.sep in command:  # a bare name is looked up in PATH
        entry["exec"] = entry["exec"] | {"command": str(base / command)}
    return entry


def _address(server: str) -> str:
    try:
        url = urlsplit(server)
        if url.scheme == "https" and url.hostname and not url.path:
            return url.netloc if url.port else f"{url.netloc}:443"
    except ValueError:
        pass
    raise LoginError(f"the server must be a URL such as https://HOST:6443, not {server!r}")


def _anchor(cluster: Document, server: str) -> _Anchor:
    """Return the certificates to trust. With insecure-skip-tls-verify, this connects to the server to fetch them."""
    ca = _file(cluster, "certificate-authority")
    is_insecure = cluster.get("insecure-skip-tls-verify") or False
    if not isinstance(is_insecure, bool):
        raise LoginError(f"insecure-skip-tls-verify must be true or false, not {is_insecure!r}")
    if ca is not None and is_insecure:
        raise LoginError(
            "specifying a root certificates file with the insecure flag is not allowed: remove "
            "insecure-skip-tls-verify or certificate-authority"
        )
    if ca is not None:
        return _Anchor(Trust.CA, ca)
    from steersman import _trust  # noqa: PLC0415 - loads ssl, which most commands do not need

    if not is_insecure:
        if certificates := _trust.system_certificates():
            return _Anchor(Trust.SYSTEM, _in_memory(certificates))
        raise LoginError("the cluster has no certificate-authority, and the system trusts no CA: set SSL_CERT_FILE")
    url = urlsplit(server)
    try:
        presented = _trust.presented(url.hostname or "", url.port or 443, cluster.get("tls-server-name") or "")
    except (OSError, ValueError) as error:
        raise LoginError(f"cannot reach {server}: {error}") from None
    return _Anchor(Trust.NOTHING, _in_memory(presented.certificates), presented.name)


def _tokens(user: Document) -> TokenSource | None:
    if user.get("tokenFile"):
        return TokenFile(Path(user["tokenFile"]), str(user.get("token") or ""))
    if user.get("token"):
        return TokenSource(str(user["token"]))
    provider = user.get("auth-provider")
    if not provider:
        return None
    if provider.get("name") != "oidc":
        raise LoginError(f"the auth-provider {provider.get('name')!r} is not supported: use an exec plug-in")
    return IdToken((provider.get("config") or {}).get("id-token") or "")


@cache
def _plugin(arguments: str) -> ExecPlugin:
    """Return the cached plug-in for a configuration, so that rereading the kubeconfig causes no new login."""
    return ExecPlugin(*json.loads(arguments))


def endpoint(server: str, trust: Trust, ca: Path, server_name: str) -> Document:
    """Return a cluster's entry for a kubeconfig, with its CA embedded. Raises OSError."""
    entry: Document = {"server": server}
    if trust is Trust.CA:
        entry["certificate-authority-data"] = base64.b64encode(ca.read_bytes()).decode()
    if trust is Trust.NOTHING:
        entry["insecure-skip-tls-verify"] = True
    if server_name:
        entry["tls-server-name"] = server_name
    return entry


def _cluster_info(cluster: Document, trust: Trust, ca: Path) -> Document:
    try:
        info = endpoint(cluster["server"], trust, ca, cluster.get("tls-server-name") or "")
    except OSError as error:
        raise LoginError(f"cannot read the CA certificate {ca}: {error.strerror}") from None
    extensions: Sequence[Document] = cluster.get("extensions") or ()
    info["config"] = next(
        (entry.get("extension") for entry in extensions if entry.get("name") == _EXEC_EXTENSION), None
    )
    return info


def _impersonation(user: Document) -> tuple[tuple[str, str], ...]:
    parts = [("user", user.get("as")), ("uid", user.get("as-uid"))]
    parts += [("group", group) for group in user.get("as-groups") or ()]
    for key, values in (user.get("as-user-extra") or {}).items():
        parts += [(f"extra-{quote(key, safe='').lower()}", value) for value in values]
    return tuple((f"impersonate-{part}", str(value)) for part, value in parts if value)


def _file(entry: Document, key: str) -> Path | None:
    """Return the path in the field `key`. If the data is embedded in `key`-data, return a temporary file with it."""
    if not entry.get(f"{key}-data"):
        return Path(entry[key]) if entry.get(key) else None
    try:
        return _in_memory(base64.b64decode("".join(entry[f"{key}-data"].split()), validate=True))
    except ValueError:
        raise LoginError(f"{key}-data is not valid base64") from None


def is_embedded(path: Path) -> bool:
    """Whether a path stands for data from a kubeconfig or an exec plug-in."""
    return path.parent == _DESCRIPTORS or path.name == _TEMPORARY_NAME


@cache
def _in_memory(content: bytes) -> Path:
    """A file that lasts as long as this process. Python's ssl module loads keys only from files."""
    if sys.platform == "linux":
        descriptor = memfd_create("kubeconfig")
        os.write(descriptor, content)
        path = _DESCRIPTORS / str(descriptor)
    else:
        path = _temporary(content)
    return path


def _temporary(content: bytes) -> Path:
    import shutil  # noqa: PLC0415 - slow to import, and Linux needs neither
    import tempfile  # noqa: PLC0415

    directory = Path(tempfile.mkdtemp(prefix="steer-"))  # only its owner can enter it
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    (directory / _TEMPORARY_NAME).write_bytes(content)
    return directory / _TEMPORARY_NAME
