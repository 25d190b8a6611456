"""Decides which pods may use an image that is already on the node, as the kubelet does since Kubernetes 1.35 (KEP-2535).

An image that was pulled with a pod's imagePullSecret is private. The node records that Secret's UID and a hash of the login
as the image's grants. A pod with one of the grants uses the image at once. Any other pod must first be authorized by
the registry. An image without grants is open to all pods: it was pulled anonymously or with the node's credentials, or
it was on the node before.

Anyone can write a layer's digest into a manifest, so each blob and snapshot has a label with its owner (`Reuse`).
Other nodes get an image only if they belong to its audience: they have the credentials that the registry accepted.

With `imagePullPolicy: Never`, a pod that has no grant fails with `ErrImageNeverPull`.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import astuple
from typing import Final, NamedTuple

from steersman_common.images.remote import RemoteImage
from steersman_node.runtime.interface import Image, ImageUser, PullSecret, RegistryAuth

GRANTS_LABEL: Final = "steersman.io/pulled-with"
OWNER_LABEL: Final = "steersman.io/pulled-for"
AUDIENCE_LABEL: Final = "steersman.io/shared-with"
EVERYONE: Final = "*"  # as an owner, all pods; as an audience, all nodes
MAX_GRANTS: Final = 100  # only the newest grants are kept, because a containerd label holds 4096 bytes


class Reuse(NamedTuple):
    """The blobs and snapshots on the node that a pull may use without getting them from its own source.

    Attributes:
        owner: the owner of the parts that the pull adds.
        parts: the digests and chain IDs of the images that its pod may use.
    """

    owner: str
    parts: Collection[str]

    @property
    def labels(self) -> dict[str, str]:
        return {OWNER_LABEL: self.owner}

    def allows(self, part: str, labels: Mapping[str, str]) -> bool:
        return part in self.parts or labels.get(OWNER_LABEL) in (EVERYONE, self.owner)


def audience_of(remote: RemoteImage) -> str:
    """Return a hash of the node's credentials for a resolved image, or EVERYONE if it has none. Blocks."""
    secrets: list[object] = [astuple(remote.login)] if remote.login else []
    for endpoint in remote.endpoints:
        secrets += sorted(endpoint.headers.items())
        for key in endpoint.client_keys:
            with suppress(OSError):  # an unreadable key gives no access either
                secrets.append(key.read_bytes().hex())
    return hashlib.sha256(json.dumps(secrets).encode()).hexdigest() if secrets else EVERYONE


def is_granted(image: Image, user: ImageUser) -> bool:
    """Whether a pod may use an image without asking its registry."""
    return (
        not image.grants
        or image.repo_digest == user.last_run
        or not set(image.grants).isdisjoint(_grants(user.secrets))
    )


def grants_of(login: RegistryAuth | None, user: ImageUser) -> tuple[str, ...]:
    """Return the grants for an image that was pulled with `login`.

    There are none unless the login is from the pod's Secrets.
    """
    return _grants(secret for secret in user.secrets if secret.login == login)


def merged(known: tuple[str, ...], earned: tuple[str, ...]) -> tuple[str, ...]:
    """An image's grants after another pull of it. An image that was open once stays open."""
    if not known or not earned:
        return ()
    return tuple(dict.fromkeys((*known, *earned)))[-MAX_GRANTS:]


def _grants(secrets: Iterable[PullSecret]) -> tuple[str, ...]:
    identifiers = [identifier for secret in secrets for identifier in (secret.uid, astuple(secret.login)) if identifier]
    return tuple(
        dict.fromkeys(hashlib.sha256(json.dumps(identifier).encode()).hexdigest()[:32] for identifier in identifiers)
    )
