"""Copies images between the cluster's registry and other registries: `steer image pull` and `steer image push`."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial

import click

from steersman_common.clusterimages import retries
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.clusterimages.stored import stored_manifests
from steersman_common.images import logins
from steersman_common.images.client import Client
from steersman_common.images.errors import Cause, RegistryError
from steersman_common.images.hosts import user_hosts
from steersman_common.images.manifests import MAX_INDEX_DEPTH, Manifest, parts_of, stored_tag
from steersman_common.images.platforms import Platform, select
from steersman_common.images.reference import Reference
from steersman_common.images.remote import RemoteImage
from steersman_common.images.transport import CHUNK_BYTES
from steersman_common.text.shell import shell_command

Progress = Callable[[str], None]


class CopyError(click.ClickException):
    """The other registry refused or could not be reached; the message says why and what to do."""


def pull(name: Reference, cluster: ClusterRegistry, platforms: Sequence[Platform], say: Progress) -> None:
    """Copy an image into the cluster, for some platforms or, if none is given, for all.

    An index is stored as it is, so the image keeps the digest that manifests may pin.

    Raises:
        CopyError, ApiError.
    """
    with _as_copy_error("pull", name), RemoteImage.of(name, user_hosts(), _credentials(name)) as remote:
        top = remote.manifest(remote.resolve(name.target))
        manifests = _for_platforms(top, remote, platforms, say) if platforms else _all_manifests(top, remote)
        parts = {part["digest"]: int(part["size"]) for manifest in manifests for part in parts_of(manifest.document)}

        def download(digest: str) -> Iterator[bytes]:
            with _as_copy_error("pull", name):  # a failed download must not be reported as a failure of the cluster
                yield from remote.blob(digest, parts[digest])

        def upload() -> None:
            for number, (digest, size) in enumerate(parts.items(), 1):
                if not cluster.has_blob(name, digest):
                    say(f"{name.familiar}: blob {number} of {len(parts)}, {size / 1e6:.1f} MB")
                    cluster.put_blob(name, digest, size, download(digest))
            for manifest in manifests:
                cluster.put_manifest(
                    name, manifest.media_type, manifest.data, stored_tag(name) if manifest is top else manifest.digest
                )

        retries.retry_push(upload, say)


def _for_platforms(top: Manifest, remote: RemoteImage, platforms: Sequence[Platform], say: Progress) -> list[Manifest]:
    """The manifests that the platforms need, each before the index that lists it."""
    paths, errors = [], []
    for platform in platforms:
        try:
            paths.append(select(top, platform, remote.manifest))
        except RegistryError as error:
            if error.cause is not Cause.PLATFORM:
                raise
            errors.append(error)
    if not paths:
        raise errors[0]
    for missing in errors:
        say(f"Warning: {missing}")
    by_depth = sorted((pair for path in paths for pair in enumerate(path)), key=lambda pair: -pair[0])
    return list({manifest.digest: manifest for _, manifest in by_depth}.values())


def _all_manifests(manifest: Manifest, remote: RemoteImage, depth: int = 0) -> list[Manifest]:
    if depth > MAX_INDEX_DEPTH:
        raise RegistryError(f"the image's indexes are nested more than {MAX_INDEX_DEPTH} deep")
    children = [remote.manifest(entry["digest"]) for entry in manifest.document.get("manifests") or ()]
    return [*(below for child in children for below in _all_manifests(child, remote, depth + 1)), manifest]


def push(name: Reference, to: Reference, cluster: ClusterRegistry, say: Progress) -> None:
    """Copy an image of the cluster to the registry in `to`. Raises CopyError, ApiError."""
    stored = stored_manifests(cluster, name)
    manifests = _without_absent_platforms(stored)
    if manifests[-1].digest != stored[-1].digest:
        say(f"{name.familiar}: the cluster has only some of its platforms, so it is pushed with a new digest")
    parts = {part["digest"]: int(part["size"]) for manifest in manifests for part in parts_of(manifest.document)}

    def read(digest: str) -> Iterator[bytes]:
        with cluster.blob(name, digest) as content:
            yield from iter(partial(content.read, CHUNK_BYTES), b"")

    with _as_copy_error("push", to):
        endpoint = user_hosts().endpoints(to.domain, "push")[-1]
        with Client(endpoint, next(iter(_credentials(to)), None)) as client:
            for number, (digest, size) in enumerate(parts.items(), 1):
                if not client.has_blob(to.path, digest):
                    say(f"{to.familiar}: blob {number} of {len(parts)}, {size / 1e6:.1f} MB")
                    client.put_blob(to.path, digest, size, partial(read, digest))
            for manifest in manifests:
                target = to.tag if manifest is manifests[-1] and to.tag else manifest.digest
                client.put_manifest(to.path, target, manifest.media_type, manifest.data)


def _without_absent_platforms(manifests: Sequence[Manifest]) -> list[Manifest]:
    """Rewrite indexes to list only the given manifests. Other registries refuse an index with missing entries."""
    rewritten: dict[str, Manifest] = {}  # by the original digest
    for manifest in manifests:
        rewritten[manifest.digest] = manifest
        if manifest.is_index:
            index = manifest.document
            entries = [
                {**entry, "digest": child.digest, "size": len(child.data)}
                for entry in index["manifests"]
                if (child := rewritten.get(entry["digest"])) is not None
            ]
            if entries != index["manifests"]:
                data = json.dumps({**index, "manifests": entries}).encode()
                rewritten[manifest.digest] = Manifest.read(data, manifest.media_type)
    return list(rewritten.values())


def _credentials(name: Reference) -> list[logins.Credentials]:
    login = logins.lookup(name.repository)
    return [] if login is None else [logins.Credentials.of(*login)]


@contextmanager
def _as_copy_error(verb: str, name: Reference) -> Iterator[None]:
    try:
        yield
    except RegistryError as error:
        raise CopyError(f"cannot {verb} {name.familiar}: {error}{_advice(error, name)}") from None
    except (KeyError, TypeError, AttributeError, ValueError) as error:
        raise CopyError(f"cannot {verb} {name.familiar}: its manifest is malformed: {error!r}") from None


def _advice(error: RegistryError, name: Reference) -> str:
    directory = f"~/.docker/certs.d/{name.domain}"
    if error.status in (401, 403):
        docker, podman = (shell_command("{} login {}", tool, name.domain) for tool in ("docker", "podman"))
        return f"\nCheck the name, and log in with `{docker}` or `{podman}`."
    return {
        Cause.DNS: "\nCheck the name and this machine's network. Without internet access, use `steer image load FILE`.",
        Cause.UNREACHABLE: "\nCheck the name and this machine's network, and set HTTPS_PROXY if it needs a proxy.",
        Cause.PROXY: "\nCheck HTTPS_PROXY and NO_PROXY.",
        Cause.UNKNOWN_CA: f"\nPut the registry's CA certificate into {directory}/ca.crt.",
        Cause.PLAIN_HTTP: f'\nTo allow plain HTTP, write server = "http://{name.domain}" into {directory}/hosts.toml.',
        Cause.RATE_LIMIT: f"\nTry again later, or log in for a higher limit: "
        f"`{shell_command('docker login {}', name.domain)}`.",
        Cause.PLATFORM: "\nChoose one of these with --platform.",
    }.get(error.cause, "")
