"""The options of `steer-node run` that say how images are pulled."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, TypeVar

import click

from steersman import quantity
from steersman.clock import SystemClock
from steersman_common.images.hosts import DEFAULT_DIRECTORIES, Hosts
from steersman_node.pods.credentialproviders import CredentialProvider, ProviderError, load_providers
from steersman_node.runtime.images.imagecache import DEFAULT_LIMIT_BYTES, ImageCache
from steersman_node.runtime.images.sources import PullSettings

Command = TypeVar("Command", bound=Callable[..., Any])

_OPTIONS = (
    click.option(
        "--registry-mirror",
        "registry_mirrors",
        multiple=True,
        help="Pull a registry's images only from a mirror, given as HOST[:PORT]=URL. Repeat the flag to add "
        "fallbacks, in order.",
    ),
    click.option(
        "--registry-config-dir",
        "registry_config_dirs",
        multiple=True,
        type=click.Path(path_type=Path, exists=True, file_okay=False),
        help="Directory with CAs and mirrors for each registry, in containerd's hosts.toml format."
        f"  [default: {', '.join(map(str, DEFAULT_DIRECTORIES))}]",
    ),
    click.option(
        "--image-cache",
        type=click.Path(path_type=Path, readable=False),
        help="Directory for downloaded layers, shared with other nodes on this machine.",
    ),
    click.option(
        "--image-cache-size",
        default=f"{DEFAULT_LIMIT_BYTES >> 30}Gi",
        show_default=True,
        help="Size limit of the image cache. The least recently used layers are removed first.",
    ),
    click.option(
        "--share-images/--no-share-images",
        default=True,
        show_default=True,
        help="Download images from other nodes that have them, and let other nodes download this node's images.",
    ),
    click.option(
        "--offline",
        is_flag=True,
        help="Mark this node as part of an offline lab: use stand-in images, and mention it in pull errors.",
    ),
    click.option(
        "--image-credential-provider-config",
        type=click.Path(path_type=Path),
        help="Path of a kubelet CredentialProviderConfig: a JSON or YAML file, or a directory of such files.",
    ),
    click.option(
        "--image-credential-provider-bin-dir",
        type=click.Path(path_type=Path),
        help="Directory that contains the credential provider binaries.",
    ),
)


def pull_options(command: Command) -> Command:
    """Add the options to a command, which passes their values on to `read`."""
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


def read(
    *,
    registry_mirrors: Sequence[str],
    registry_config_dirs: Sequence[Path],
    image_cache: Path | None,
    image_cache_size: str,
    share_images: bool,
    offline: bool,
    image_credential_provider_config: Path | None,
    image_credential_provider_bin_dir: Path | None,
) -> tuple[PullSettings, tuple[CredentialProvider, ...]]:
    """Convert the options to pull settings and credential providers. Raises click.UsageError."""
    hosts = Hosts(registry_config_dirs or DEFAULT_DIRECTORIES, _mirrors(registry_mirrors))
    limit_bytes = _size(image_cache_size)
    cache = ImageCache(image_cache, limit_bytes) if image_cache is not None else None
    providers = _providers(image_credential_provider_config, image_credential_provider_bin_dir)
    return PullSettings(hosts, cache, offline, share_images), providers


def check(options: Mapping[str, Any]) -> None:
    """Validate a command's options as `read` would, without creating the cache. Raises click.UsageError."""
    _mirrors(options["registry_mirrors"])
    _size(options["image_cache_size"])
    _providers(options["image_credential_provider_config"], options["image_credential_provider_bin_dir"])


def _mirrors(pairs: Sequence[str]) -> dict[str, list[str]]:
    mirrors: dict[str, list[str]] = {}
    for pair in pairs:
        registry, separator, url = pair.partition("=")
        if not separator or not url.startswith(("http://", "https://")):
            raise click.BadParameter(f"{pair!r} is not HOST[:PORT]=http(s)://…", param_hint="--registry-mirror")
        mirrors.setdefault(registry, []).append(url)
    return mirrors


def _size(text: str) -> int:
    try:
        size = quantity.units(text)
    except ValueError:
        size = 0
    if size <= 0:
        raise click.BadParameter(f"{text!r} is not a size such as 500Mi or 20Gi", param_hint="--image-cache-size")
    return size


def _providers(configuration: Path | None, bin_dir: Path | None) -> tuple[CredentialProvider, ...]:
    if configuration is None and bin_dir is None:
        return ()
    if configuration is None or bin_dir is None:
        raise click.UsageError(
            "--image-credential-provider-config and --image-credential-provider-bin-dir must be used together"
        )
    try:
        return load_providers(configuration, bin_dir, SystemClock())
    except ProviderError as error:
        raise click.BadParameter(str(error), param_hint="--image-credential-provider-config") from error
