"""Gets the images of a container and its image volumes, by their pull policies, and records the kubelet's events."""

from __future__ import annotations

import msgspec

from steersman_common.annotations import EVENT_PULLED_IMAGE
from steersman_common.text.durations import go_duration
from steersman_node.pods.context import ContainerContext
from steersman_node.pods.credentialproviders import ProviderError
from steersman_node.pods.credentials import node_auths, pull_secrets
from steersman_node.runtime import interface as rt


class ContainerImages:
    """The images of one container. Each call makes one attempt, and the container's worker retries."""

    def __init__(self, container: ContainerContext) -> None:
        self._container = container
        self._pod = container.pod
        self._host = container.pod.host
        self._event = container.event
        self._arrived: float | None = container.pod.assigned_at  # None after the first request
        self.requested = container.spec.image  # the image that was last asked for: the container's, or a volume's

    async def prepare_volumes(self) -> None:
        """Pull and mount the container's image volumes."""
        pod, mounted = self._pod.pod, {mount.name for mount in self._container.spec.volume_mounts}
        for volume in pod.spec.volumes:
            if volume.image is not None and volume.name in mounted:
                image = await self.ensure(volume.image.reference, volume.image.pull_policy)
                await self._host.runtime.show_image(pod.uid, image, self._host.volumes.path(pod, volume))

    async def of_container(self) -> rt.Image:
        """Return the image for the next instance.

        A kept layer holds its image's files. So it needs no registry, even if the tag has moved or the image is deleted.
        """
        spec, kept = self._container.spec, self._container.local.layer_image
        if kept and kept.name == spec.image and self._pod.pod.uid in await self._host.runtime.pods_with_layers():
            return msgspec.json.decode(kept.description, type=rt.Image)
        return await self.ensure(spec.image, spec.image_pull_policy)

    async def ensure(self, name: str, policy: str) -> rt.Image:
        """Return an image, after pulling it if the pull policy requires that. Raises RuntimeFailure."""
        host, self.requested = self._host, name
        secrets = pull_secrets(self._pod.pod, name, host.assignments.secrets)
        user = rt.ImageUser(self._pod.pod.namespace, secrets, self._container.local.image_id, self._arrived)
        self._arrived = None
        present = await host.runtime.image(name, user)
        if present is not None and policy != "Always" and not await host.runtime.is_outdated(name, user):
            self._event("Pulled", f'Container image "{name}" already present on machine')
            return present
        if policy == "Never":
            return await self._loaded_image(name, user, present)
        self._event("Pulling", f'Pulling image "{name}"')
        auths = await self._pod.unless_stopping(self._credentials(name, user))
        requested_at = host.clock.monotonic()
        try:
            async with host.pulls:
                began = host.clock.monotonic()
                image = await self._pod.unless_stopping(host.runtime.pull(name, auths, user=user))
        except rt.RuntimeFailure as failure:
            host.metrics.pulls.labels("failed").inc()
            # A container must be able to restart while the control plane is down.
            restarts = isinstance(failure, rt.ClusterRegistryUnavailable) and bool(self._container.local.image_id)
            if present is None or (policy == "Always" and not restarts):
                raise
            self._event("ImageWarning", f'Using the copy of image "{name}" on this node: {failure}', warning=True)
            return present
        self._warn_about(image)
        now = host.clock.monotonic()
        host.metrics.pulls.labels("pulled").inc()
        host.metrics.phase.labels("pull").observe(now - began)
        self._event(
            "Pulled",
            f'Successfully pulled image "{name}" in {go_duration(now - began)}'
            f" ({go_duration(now - requested_at)} including waiting). Image size: {image.size_bytes} bytes.",
            annotations={EVENT_PULLED_IMAGE: name},
        )
        return image

    async def _loaded_image(self, name: str, user: rt.ImageUser, present: rt.Image | None) -> rt.Image:
        """Return an image for the pull policy Never.

        An image that was loaded into the cluster counts as present on every node, as in kind.
        """
        try:
            image = await self._pod.unless_stopping(self._host.runtime.pull(name, cluster_only=True, user=user))
        except rt.RuntimeFailure as failure:
            if present is None and failure.reason == rt.ERR_IMAGE_NEVER_PULL:
                message = f'Container image "{name}" is not present with pull policy of Never'
                raise rt.RuntimeFailure(failure.reason, message) from None
            if present is None:
                raise
            image = present
        self._warn_about(image)
        self._event("Pulled", f'Container image "{name}" already present on machine')
        return image

    async def _credentials(self, image: str, user: rt.ImageUser) -> list[rt.RegistryAuth]:
        """The pod's credentials for an image, then the node's."""
        node = self._host.node
        auths = [secret.login for secret in user.secrets] + await self._host.in_thread(
            node_auths, image, node.docker_configs
        )
        for provider in node.credential_providers:
            try:
                auths += await provider.auths(image)
            except ProviderError as error:
                self._event("FailedToRetrieveImageCredentials", str(error), warning=True)
        return auths

    def _warn_about(self, image: rt.Image) -> None:
        if image.warning:
            self._event("ImageWarning", image.warning, warning=True)
