"""`create configmap`, `create secret generic|tls|docker-registry`: data from the command line and from files."""

from __future__ import annotations

import base64
import hashlib
import json
import os
import re
import ssl
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

import click

from steersman.document import Document
from steersman.texts import decoded
from steersman_cli import envfiles
from steersman_cli.commands.objects.generators import generator, meta
from steersman_cli.framework.options import list_option, option_group
from steersman_cli.framework.output import print_warnings
from steersman_common.text.gojson import go_json
from steersman_common.wellknown import DOCKER_CONFIG_JSON_TYPE, TLS_TYPE

DOCKER_KEY: Final = ".dockerconfigjson"
_KEY: Final = re.compile(r"[-._a-zA-Z0-9]+")
_VARIABLE: Final = re.compile(r"[-._a-zA-Z][-._a-zA-Z0-9]*")
# Matches surrounding quotes and trailing comments, which shells and Docker Compose strip from a value.
_QUOTES_OR_COMMENT: Final = re.compile(r"""^(?:(?:".*"|'.*')\s*$|.*?(?P<comment>\s\#))""")
_HASH_LETTERS: Final = str.maketrans("013ae", "ghkmt")  # so that a hash never spells a word


def _read(path: str) -> bytes:
    try:
        return Path(path).read_bytes()
    except OSError as error:
        raise click.ClickException(f"error reading {path}: {str(error.strerror).lower()}") from error


def _from_literal(literal: str) -> Iterator[tuple[str, bytes]]:
    key, equals, value = literal.partition("=")
    if not key or not equals:
        raise click.ClickException(f"invalid literal source {literal}, expected key=value")
    if len(value) > 1 and value[0] == value[-1] and value[0] in "'\"":
        value = value[1:-1]
    yield key, value.encode()


def _from_file(source: str) -> Iterator[tuple[str, bytes]]:
    key, equals, path = source.partition("=")
    if "=" in path:
        raise click.ClickException("key names or file paths cannot contain '='")
    if equals and not (key and path):
        missing = f"key name for file path {path}" if path else f"file path for key name {key}"
        raise click.ClickException(f"{missing} missing")
    path = path if equals else source
    if not Path(path).is_dir():
        yield key if equals else Path(path).name, _read(path)
        return
    if equals:
        raise click.ClickException("cannot give a key name for a directory path")
    for entry in sorted(Path(path).iterdir()):
        if entry.is_file():
            yield entry.name, _read(str(entry))


def _from_environment(path: str) -> Iterator[tuple[str, bytes]]:
    """Read KEY=VALUE lines. A bare KEY takes its value from this process's environment."""
    try:
        text = decoded(_read(path))
    except ValueError as error:
        raise click.ClickException(f"error reading {path}: {error}") from None
    if problem := envfiles.line_end_problem(text):
        print_warnings([f"{path}: {problem}"])
    for number, line in enumerate(text.split("\n"), 1):
        line = line.removesuffix("\r").lstrip()  # blanks at the end belong to the value
        if not line or line.startswith("#"):
            continue
        key, equals, value = line.partition("=")
        if _VARIABLE.fullmatch(key) is None:
            raise click.ClickException(
                f'"{key}" is not a valid key name: a valid environment variable name must consist of alphabetic '
                f"characters, digits, "
                "'_', '-', or '.', and must not start with a digit"
            )
        if match := _QUOTES_OR_COMMENT.search(value):
            included = "comment" if match["comment"] else "quotes"
            print_warnings(
                [f"{path}, line {number}: the value of {key} includes the {included}, as it does with kubectl"]
            )
        if problem := envfiles.value_problem(value):
            print_warnings([f"{path}, line {number}: the value of {key} {problem}, which is kept, as with kubectl"])
        yield key, (value if equals else os.environ.get(key, "")).encode()


def _collect_data(
    kind: str, name: str, literals: tuple[str, ...], files: tuple[str, ...], environments: tuple[str, ...]
) -> dict[str, bytes]:
    """Read the data from all sources. Raises click.ClickException, also for an invalid or duplicate key."""
    if environments and (literals or files):
        raise click.ClickException("from-env-file cannot be combined with from-file or from-literal")
    data: dict[str, bytes] = {}
    sources: tuple[tuple[Callable[[str], Iterator[tuple[str, bytes]]], tuple[str, ...]], ...]
    sources = (_from_file, files), (_from_literal, literals), (_from_environment, environments)
    for read, arguments in sources:
        for key, value in (item for source in arguments for item in read(source)):
            if _KEY.fullmatch(key) is None:
                raise click.ClickException(
                    f'"{key}" is not a valid key name for a {kind}: a valid config key must consist of alphanumeric characters, '
                    "'-', '_' or '.' (e.g. 'key.name',  or 'KEY_NAME',  or 'key-name')"
                )
            if key in data:
                config_map_error = f'"{key}", another key by that name already exists in Data for ConfigMap "{name}"'
                secret_error = f"{key}, another key by that name already exists"
                raise click.ClickException(
                    f"cannot add key {config_map_error if kind == 'ConfigMap' else secret_error}"
                )
            data[key] = value
    return data


_data_options = option_group(
    click.option(
        "--from-literal",
        "literals",
        multiple=True,
        metavar="KEY=VALUE",
        help="Key and literal value to add. Can be repeated.",
    ),
    list_option(
        "--from-file", "files", text="File or directory to add, as [KEY=]PATH. The default key is the file name."
    ),
    list_option("--from-env-file", "environments", text="File with KEY=VALUE lines."),
    click.option("--append-hash", is_flag=True, help="Append a hash of the data to the name."),
)


def hashed(document: Document, **content: Any) -> Document:
    """Append the hash of `content` to the object's name, as kubectl and kustomize do."""
    name = document["metadata"]["name"]
    text = go_json({"kind": document["kind"], "name": name, **content})
    suffix = hashlib.sha256(text.encode()).hexdigest()[:10].translate(_HASH_LETTERS)
    return {**document, "metadata": {**document["metadata"], "name": f"{name}-{suffix}"}}


def _encoded(data: dict[str, bytes]) -> dict[str, str]:
    return {key: base64.b64encode(value).decode() for key, value in data.items()}


@generator("configmap", failure="failed to create configmap")
@_data_options
def configmap(
    name: str, literals: tuple[str, ...], files: tuple[str, ...], environments: tuple[str, ...], append_hash: bool
) -> Document:
    """Create a ConfigMap from files, directories or literal values.

    \b
    Examples:
      steer create configmap web --from-literal color=red --from-file app.ini
    """
    texts: dict[str, str] = {}
    binary: dict[str, bytes] = {}
    for key, value in _collect_data("ConfigMap", name, literals, files, environments).items():
        try:
            texts[key] = value.decode()
        except UnicodeDecodeError:
            binary[key] = value
    document: Document = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta(name)}
    document |= ({"data": texts} if texts else {}) | ({"binaryData": _encoded(binary)} if binary else {})
    if not append_hash:
        return document
    return hashed(document, data=texts, **({"binaryData": _encoded(binary)} if binary else {}))


def _secret(name: str, data: dict[str, bytes], secret_type: str, *, append_hash: bool) -> Document:
    document: Document = {"apiVersion": "v1", "kind": "Secret", "metadata": meta(name)}
    document |= ({"type": secret_type} if secret_type else {}) | ({"data": _encoded(data)} if data else {})
    return hashed(document, type=secret_type, data=_encoded(data)) if append_hash else document


@click.group()
def secret() -> None:
    """Create a Secret.

    \b
    Examples:
      steer create secret generic login --from-literal user=admin
    """


@generator("generic", failure="failed to create secret")
@_data_options
@click.option(
    "--type", "secret_type", default="", help="Type of the Secret, such as kubernetes.io/basic-auth.  [default: Opaque]"
)
def generic(
    name: str,
    literals: tuple[str, ...],
    files: tuple[str, ...],
    environments: tuple[str, ...],
    append_hash: bool,
    secret_type: str,
) -> Document:
    """Create a Secret from files, directories or literal values.

    \b
    Examples:
      steer create secret generic login --from-literal user=admin --from-file password.txt
    """
    return _secret(
        name, _collect_data("Secret", name, literals, files, environments), secret_type, append_hash=append_hash
    )


@generator("tls", failure="failed to create secret")
@click.option("--cert", default="", metavar="PATH", help="Path of the PEM-encoded certificate.")
@click.option("--key", default="", metavar="PATH", help="Path of the PEM-encoded private key.")
@click.option("--append-hash", is_flag=True, help="Append a hash of the data to the name.")
def tls(name: str, cert: str, key: str, append_hash: bool) -> Document:
    """Create a TLS Secret from a certificate and its key.

    \b
    Examples:
      steer create secret tls web-cert --cert web.crt --key web.key
    """
    if not cert or not key:
        raise click.ClickException("key and cert must be specified")
    data = {}
    for entry, path in (("tls.crt", cert), ("tls.key", key)):
        try:
            data[entry] = Path(path).read_bytes()
        except OSError as error:
            raise click.ClickException(f"open {path}: {str(error.strerror).lower()}") from error
    try:
        ssl.create_default_context(ssl.Purpose.CLIENT_AUTH).load_cert_chain(cert, key)
    except ssl.SSLError as error:
        raise click.ClickException(
            f"tls: {cert} and {key} are not a PEM certificate and its private key: {error.reason or error}"
        ) from error
    return _secret(name, data, TLS_TYPE, append_hash=append_hash)


@generator("docker-registry", failure="failed to create secret")
@click.option(
    "--docker-server",
    "server",
    default="https://index.docker.io/v1/",
    show_default=True,
    help="Address of the registry.",
)
@click.option("--docker-username", "user", default="", help="Username for the registry.")
@click.option("--docker-password", "password", default="", help="Password for the registry.")
@click.option("--docker-email", "email", default="", help="Email address for the registry.")
@list_option(
    "--from-file", "files", text=f"Read the credentials from a Docker config.json instead, as [{DOCKER_KEY}=]PATH."
)
@click.option("--append-hash", is_flag=True, help="Append a hash of the data to the name.")
def docker_registry(
    name: str, server: str, user: str, password: str, email: str, files: tuple[str, ...], append_hash: bool
) -> Document:
    """Create a Secret for pulling images from a private registry.

    \b
    Examples:
      steer create secret docker-registry ghcr --docker-server ghcr.io --docker-username ann --docker-password TOKEN
    """
    if files:
        keyed_files = tuple(file if "=" in file else f"{DOCKER_KEY}={file}" for file in files)
        data = _collect_data("Secret", name, (), keyed_files, ())
    elif user and password and server:
        login = {"username": user, "password": password, "email": email}
        login["auth"] = base64.b64encode(f"{user}:{password}".encode()).decode()
        entry = {key: value for key, value in login.items() if value}
        data = {DOCKER_KEY: json.dumps({"auths": {server: entry}}, separators=(",", ":"), ensure_ascii=False).encode()}
    else:
        raise click.ClickException(
            "either --from-file or the combination of --docker-username, --docker-password and --docker-server is required"
        )
    return _secret(name, data, DOCKER_CONFIG_JSON_TYPE, append_hash=append_hash)


for _command in (generic, tls, docker_registry):
    secret.add_command(_command)
