"""Reads the manifests of `-f` from files, directories, URLs and standard input, and those of `-k`."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import click

from steersman._client.reads import Reads
from steersman.texts import SIZE_LIMIT, decoded, read_text
from steersman_cli.framework.kustomize import Kustomization
from steersman_cli.framework.options import F
from steersman_cli.framework.output import print_warnings
from steersman_cli.framework.session import Session, Target

URL_TIMEOUT_S: Final = 30.0  # how long the server of a manifest URL may take to answer
INSTALL_CRDS_HINT: Final = "\nensure CRDs are installed first"
recursive_option = click.option(
    "-R", "--recursive", is_flag=True, help="Process the directory given with -f recursively."
)


def files_option(command: F) -> F:
    """Add `-f` and `-k`. The command gets either one as its parameter `files`, for `read_manifests`."""

    def remember(context: click.Context, _parameter: click.Parameter, directory: str | None) -> None:
        context.meta["kustomize"] = directory

    def combine(context: click.Context, _parameter: click.Parameter, files: tuple[str, ...]) -> tuple[str, ...]:
        directory = context.meta.pop("kustomize", None)
        if directory and files:
            raise click.ClickException("only one of -f or -k can be specified")
        return (Kustomization(directory),) if directory else files

    kustomize = click.option(
        "-k",
        "--kustomize",
        metavar="DIRECTORY",
        is_eager=True,
        expose_value=False,
        callback=remember,
        help="Kustomization to use instead of -f. Needs kustomize or kubectl.",
    )
    filename = click.option(
        "-f",
        "--filename",
        "files",
        multiple=True,
        metavar="PATH",
        callback=combine,
        help="Manifest file, directory, URL, or - for standard input.",
    )
    return filename(kustomize(command))


@dataclass(frozen=True, slots=True)
class Manifest:
    """One object, and the file it came from: "STDIN" for standard input."""

    document: dict[str, Any]
    source: str

    @property
    def name(self) -> str:
        return str((self.document.get("metadata") or {}).get("name") or "")


def read_manifests(files: Sequence[str], *, recursive: bool = False, selector: str = "") -> list[Manifest]:
    """The objects of files, directories (their manifests in name order), URLs and standard input ("-").

    A label `selector` filters them, and may leave none.

    Raises:
        click.ClickException: a path is missing, cannot be read, has no manifests, or is not YAML; the message names it.
    """
    if not files:
        raise click.ClickException("must specify -f: a FILE, a DIRECTORY, a URL, or - for standard input")
    manifests = [manifest for name in files for manifest in _read_source(name, recursive=recursive)]
    if not manifests:
        raise click.ClickException(f"no objects passed to {click.get_current_context().command.name}")
    if not selector:
        return manifests
    from steersman import selectors  # noqa: PLC0415 - only for -f with a selector

    labels = selectors.parse(selector)
    return [each for each in manifests if labels.matches((each.document.get("metadata") or {}).get("labels") or {})]


def _read_source(name: str, *, recursive: bool) -> Iterator[Manifest]:
    from steersman._manifestfiles import manifest_files  # noqa: PLC0415 - only for commands with -f

    if isinstance(name, Kustomization):
        if recursive:
            raise click.ClickException("the -k flag can't be used with -f or -R")
        yield from parse_manifests(str(name), _decoded(name, name.build()))
        return
    if name == "-":
        yield from parse_manifests("STDIN", _decoded("STDIN", sys.stdin.buffer.read(SIZE_LIMIT + 1)))
        return
    if name.startswith(("http://", "https://")):
        yield from parse_manifests(name, _fetched(name))
        return
    if not Path(name).exists():
        raise click.ClickException(f'the path "{name}" does not exist')
    try:
        paths = manifest_files(name, recursive=recursive)
    except ValueError as error:
        raise click.ClickException(str(error)) from None
    for file in paths:
        with _naming_source(str(file)):
            text = read_text(file)
        yield from parse_manifests(str(file), text)


def _fetched(url: str) -> str:
    from http.client import HTTPException  # noqa: PLC0415 - slow to import, and seldom needed
    from urllib.error import HTTPError  # noqa: PLC0415

    from steersman_common.transport import downloads, networkerrors  # noqa: PLC0415

    try:
        with downloads.open_url(url, URL_TIMEOUT_S) as answer:
            return _decoded(url, answer.read(SIZE_LIMIT + 1))
    except HTTPError as error:
        raise click.ClickException(
            f'unable to read URL "{url}", server reported {error.code} {error.reason}, status code={error.code}'
        ) from error
    except (OSError, HTTPException) as error:
        raise click.ClickException(f'unable to read URL "{url}": {networkerrors.describe(error)}') from error


@contextmanager
def _naming_source(source: str) -> Iterator[None]:
    """Add the source's name to errors about its text."""
    try:
        yield
    except OSError as error:
        raise click.ClickException(f"error reading {source}: {error.strerror}") from error
    except ValueError as error:
        raise click.ClickException(f"error parsing {source}: {error}") from error


def _decoded(source: str, data: bytes) -> str:
    with _naming_source(source):
        return decoded(data)


def parse_manifests(source: str, text: str) -> Iterable[Manifest]:
    """The objects in a manifest's text. Raises click.ClickException."""
    from steersman._manifestfiles import check_has_type, is_kustomization  # noqa: PLC0415 - only for commands with -f
    from steersman.manifests import flattened, parsed_text  # noqa: PLC0415

    duplicate_keys: list[str] = []
    with _naming_source(source):
        documents = flattened(parsed_text(text, duplicate_keys))
    print_warnings(f"{source}: {warning}" for warning in duplicate_keys)
    for document in documents:
        if is_kustomization(source, document):
            raise click.ClickException(f"{source} is input for kustomize: use `-k {Path(source).parent}` instead of -f")
        try:
            check_has_type(source, document)
        except ValueError as error:
            raise click.ClickException(str(error)) from None
        _check_metadata(source, document)
    return [Manifest(document, source) for document in documents]


def _check_metadata(source: str, document: dict[str, Any]) -> None:
    """Raise click.ClickException if the metadata, labels or annotations are not mappings."""
    metadata = document.get("metadata")
    parts = {"metadata": metadata}
    if isinstance(metadata, dict):
        parts |= {f"metadata.{name}": metadata.get(name) for name in ("labels", "annotations")}
    for path, value in parts.items():
        if value is not None and not isinstance(value, dict):
            raise click.ClickException(
                f"error validating {source}: {path} of this {document['kind']} must be a mapping, with lines like "
                f"`{'name: web' if path == 'metadata' else 'app: web'}` below it, not {json.dumps(value)}"
            )


async def targets_of(session: Session, client: Reads, manifests: Iterable[Manifest]) -> list[tuple[Target, str]]:
    """The stored objects that manifests refer to, each with its namespace.

    Raises:
        click.ClickException: the cluster has no such kind.
    """
    targets = []
    for manifest in manifests:
        kind, version = manifest.document["kind"], manifest.document["apiVersion"]
        suggestion = ""
        stated = (manifest.document.get("metadata") or {}).get("namespace", "")
        for info in await session.kinds(client):
            if (info.kind, info.api_version) == (kind, version):
                namespace = (stated or session.namespace) if info.namespaced else ""
                targets.append((Target(info, (manifest.name,)), namespace))
                break
            if (info.kind.lower(), info.api_version) == (kind.lower(), version):
                suggestion = f": did you mean {info.kind}?"
        else:
            raise click.ClickException(
                f'resource mapping not found for name: "{manifest.name}" namespace: "{stated}" from "{manifest.source}": '
                f'no matches for kind "{kind}" in version "{version}"{suggestion or INSTALL_CRDS_HINT}'
            )
    return targets


async def select_manifests(
    session: Session, client: Reads, what: tuple[str, ...], options: dict[str, Any], *, only_warn: bool = False
) -> tuple[list[tuple[Target, str]], tuple[str, ...]]:
    """Return the objects of -f, and the source of each.

    Raises:
        click.ClickException: other arguments conflict. Commands that change nothing pass `only_warn`, because
            scripts rely on earlier releases, which ignored such arguments.
    """
    if only_warn:
        watching = options.get("watch") or options.get("watch_only")  # a watch applies the field selector
        unused = [*what, *(["--field-selector"] if options.get("field_selector") and not watching else [])]
        print_warnings(f"{word} is ignored, because the manifests select the objects" for word in unused)
    elif what:
        raise click.ClickException(
            "when paths, URLs, or stdin is provided as input, you may not specify resource arguments as well"
        )
    elif options.get("field_selector"):
        raise click.ClickException("--field-selector cannot be combined with -f or -k: use -l, or name the objects")
    manifests = read_manifests(options["files"], recursive=options["recursive"], selector=options.get("selector", ""))
    selected = await targets_of(session, client, manifests)
    for manifest, (_, namespace) in zip(manifests, selected, strict=True):
        try:
            if namespace:
                check_namespace(session, manifest.document)
        except click.ClickException:
            if not only_warn:
                raise
            print_warnings([f"-n is ignored for {manifest.name}, whose manifest has the namespace {namespace}"])
    return selected, tuple(manifest.source for manifest in manifests)


def check_namespace(session: Session, document: dict[str, Any]) -> None:
    """Raise click.ClickException if an object's namespace conflicts with --namespace."""
    stated = (document.get("metadata") or {}).get("namespace")
    if stated and session.explicit_namespace and session.namespace != stated:
        raise click.ClickException(
            f'the namespace from the provided object "{stated}" does not match the namespace "{session.namespace}". '
            f"You must pass '--namespace={stated}' to perform this operation."
        )
