"""Explains a failed image pull, from the cause that the node gives in its event."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from steersman.types import Event, Node, Pod
from steersman.types.core import Container
from steersman_common.annotations import EVENT_CAUSE
from steersman_common.images.errors import Cause as PullFailure
from steersman_common.images.reference import ImageNameError, parse
from steersman_common.text.shell import shell_command
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.clues import graph
from steersman_control.insight.why.clues.names import Names
from steersman_control.insight.why.cluster.view import View, per_view
from steersman_control.insight.why.explanation import label
from steersman_control.insight.why.fixes import Advice, Fix, Reason, Remedy, advise, fix_container
from steersman_control.insight.why.observe.objects import missing

FAILURES: Final = ("ErrImagePull", "ImagePullBackOff")  # the reasons for which a container waits
REFUSALS: Final = (*FAILURES, "InvalidImageName", "ErrImageNeverPull")
OF_EXISTING_IMAGES: Final = (PullFailure.PLATFORM, PullFailure.NO_SPACE)
LOG_IN: Final = "add a docker-registry Secret to imagePullSecrets (in a lab, `docker login` is enough)"


def explain(view: View, pod: Pod, container: Container, workload: str, events: Sequence[Event], message: str) -> Reason:
    """Explain a failed pull. Without the node's cause, quote its message."""
    image = container.image
    namespace = pod.namespace
    names = (event.metadata.annotations.get(EVENT_CAUSE) for event in reversed(events))
    failure = PullFailure.__members__.get(next(filter(None, names), ""), PullFailure.OTHER)
    similar = _similar_image(view, namespace, image)
    hint = f" (did you mean {similar}?)" if similar else ""
    typo = None if failure in OF_EXISTING_IMAGES else correction(view, pod, container, workload)
    if failure is PullFailure.NOT_FOUND:
        fix = typo or set_image("push the image, or correct its name or tag", workload, pod, container, similar)
        return Cause("image-not-found", "the registry has no image {image}{hint}", image=image, hint=hint), fix
    if failure is PullFailure.DENIED:
        for secret in pod.spec.image_pull_secrets:
            if view.is_missing("Secret", namespace, secret.name):
                template = "steer create secret docker-registry {} --docker-server SERVER"
                template += " --docker-username USER --docker-password PASSWORD"
                remedy = _renamed_secret(view, pod, workload, secret.name)
                remedy = remedy or advise("create it", template, secret.name, namespace=namespace)
                cause = Cause(
                    "pull-secret-not-found",
                    "its pull secret {secret} does not exist in namespace {namespace}",
                    secret=secret.name,
                    namespace=namespace,
                )
                return cause.about(Ref("Secret", namespace, secret.name)), remedy
    reason = pull_advice(failure, image, pod.spec.node_name, hint, namespace) or (
        Cause("pull-failed", "image {image} can't be pulled{hint}: {message}", image=image, hint=hint, message=message),
        set_image("check that the node can pull this image, or use another one", workload, pod, container),
    )
    return reason[0], typo or reason[1]  # pulling the typo would fail too


def _renamed_secret(view: View, pod: Pod, workload: str, name: str) -> Remedy:
    meant = missing.meant(view, graph.key(view, "Secret", pod.namespace, name))
    if not meant:
        return ""
    patch = {"imagePullSecrets": [{"name": name, "$patch": "delete"}, {"name": meant}]}
    return Fix(f"change {name} to {meant}", workload, patch, pod)


def foreseen(view: View, namespace: str, image: str) -> Cause | None:
    """Return what speaks against an image that no node has tried for this pod yet."""
    try:
        parse(image)
    except ImageNameError:
        return invalid_name(image)
    if image in _failing_images(view, namespace):
        return Cause("pull-failed", "other pods can't pull image {image}", image=image)
    if meant := meant_image(view, namespace, image):
        return Cause("image-not-found", "no node has image {image} (did you mean {meant}?)", image=image, meant=meant)
    return None


def invalid_name(image: str) -> Cause:
    return Cause("invalid-image-name", '"{image}" is not a valid image name', image=image)


def set_image(text: str, workload: str, pod: Pod, container: Container, image: str = "") -> Fix:
    """Suggest another image. It is a guess, so there is no patch."""
    command = shell_command("steer set image {} {}={}", workload, container.name, image or "IMAGE")
    return Fix(text, workload, pod=pod, namespace=pod.namespace, command=command)


def correction(view: View, pod: Pod, container: Container, workload: str) -> Fix | None:
    """Correct a typo in the name of an image that the cluster has."""
    meant = meant_image(view, pod.namespace, container.image)
    if not meant:
        return None
    fix = fix_container(f"change the image to {meant}", workload, pod, container, image=meant)
    owner = pod.metadata.controller
    if owner is not None and workload == label("Job", owner.name):
        return fix  # a Job must be created again
    return replace(fix, command=set_image("", workload, pod, container, meant).command)


def meant_image(view: View, namespace: str, image: str) -> str:
    return _known_images(view, namespace).meant(_short_image(image))


def _similar_image(view: View, namespace: str, image: str) -> str:
    """Return an image in the cluster whose name is nearly the same, such as another version, or ""."""
    closest = _known_images(view, namespace).closest(_short_image(image), cutoff=0.8)
    return meant_image(view, namespace, image) or (closest if closest != _short_image(image) else "")


@per_view
def _known_images(view: View, namespace: str) -> Names:
    """Return the images on the nodes, and those of ready pods, for a user who may not list nodes."""
    names = {name for node in view.list(Node) for cached in node.status.images for name in cached.names}
    names.update(container.image for pod in view.list(Pod, namespace) if pod.ready for container in pod.spec.containers)
    return Names(_short_image(name) for name in names if "@" not in name)


@per_view
def _failing_images(view: View, namespace: str) -> set[str]:
    failing = set()
    for pod in view.list(Pod, namespace):
        images = {container.name: container.image for container in (*pod.spec.init_containers, *pod.spec.containers)}
        for status in (*pod.status.init_container_statuses, *pod.status.container_statuses):
            if status.state.waiting and status.state.waiting.reason in FAILURES and status.name in images:
                failing.add(images[status.name])
    return failing


def _short_image(name: str) -> str:
    """Return a name as Docker shows it, with its tag. Capitals, which are not valid, are kept."""
    short = name.removeprefix("docker.io/").removeprefix("library/")
    return short if ":" in short.rpartition("/")[2] else f"{short}:latest"


def pull_advice(failure: PullFailure, image: str, node: str, hint: str = "", namespace: str = "") -> Reason | None:
    """Return the cause and the remedy of a failure, if it is a known one. `hint` suggests a similar name."""
    try:
        registry = parse(image).domain
    except ImageNameError:
        return None
    hosts = f"/etc/containerd/certs.d/{registry}"

    def or_copy(text: str) -> Advice:
        return advise(text, "steer image pull {}", image, namespace=namespace)

    reasons: dict[PullFailure, Reason] = {
        PullFailure.OFFLINE: (
            Cause(
                "pull-offline", "the lab is offline, and the cluster has no image {image}{hint}", image=image, hint=hint
            ),
            or_copy("load the image from a file with `steer image load`, or copy it into the cluster"),
        ),
        PullFailure.CLUSTER: (
            Cause(
                "pull-cluster-registry-down",
                "node {node} gets no response from the cluster's built-in registry, which is tried before {registry}",
                node=node,
                registry=registry,
            ),
            advise("check the members, and that nodes can reach their HTTPS port (6443)", "steer cluster status"),
        ),
        PullFailure.PROXY: (
            Cause(
                "pull-proxy-failed",
                "node {node} can't reach {registry} through its HTTP proxy",
                node=node,
                registry=registry,
            ),
            "check HTTPS_PROXY, with its username and password, and NO_PROXY in the node agent's environment",
        ),
        PullFailure.DNS: (
            Cause(
                "pull-dns-failed",
                "node {node} can't resolve a host name that it needs for image {image}",
                node=node,
                image=image,
            ),
            or_copy("check the registry's name, the node's DNS servers and its HTTPS_PROXY, or copy the image"),
        ),
        PullFailure.UNKNOWN_CA: (
            Cause(
                "pull-unknown-ca",
                "node {node} does not trust the CA that signed the certificate of {registry}",
                node=node,
                registry=registry,
            ),
            f"put the CA of the registry, or of a proxy that inspects TLS, into {hosts}/ca.crt on the node",
        ),
        PullFailure.PLAIN_HTTP: (
            Cause(
                "pull-plain-http",
                "{registry} serves plain HTTP, and node {node} expects HTTPS",
                registry=registry,
                node=node,
            ),
            f'write server = "http://{registry}" into {hosts}/hosts.toml on the node, or give the registry a certificate',
        ),
        PullFailure.TLS: (
            Cause(
                "pull-tls-failed",
                "the TLS handshake of node {node} with {registry} fails",
                node=node,
                registry=registry,
            ),
            "check the names and dates in its certificate, the node's clock, and whether it requires a client certificate",
        ),
        PullFailure.UNREACHABLE: (
            Cause(
                "pull-registry-unreachable", "node {node} can't reach the registry of {image}", node=node, image=image
            ),
            or_copy(
                "check the registry's name and port, and the node's network, firewall and HTTPS_PROXY, or copy the image"
            ),
        ),
        PullFailure.RATE_LIMIT: (
            Cause("pull-rate-limited", "the pull rate limit of {registry} is reached", registry=registry),
            f"wait (the node keeps retrying), or log in for a higher limit: {LOG_IN}",
        ),
        PullFailure.PLATFORM: (
            Cause(
                "pull-wrong-platform",
                "image {image} is not built for the platform of node {node}",
                image=image,
                node=node,
            ),
            "use an image for that platform, or select nodes by kubernetes.io/arch",
        ),
        PullFailure.NO_SPACE: (
            Cause(
                "pull-no-space",
                "the disk of {node} has too little free space for image {image}",
                node=node,
                image=image,
            ),
            "free space on that disk, or erase trash that you no longer need",
        ),
        PullFailure.DENIED: (
            Cause(
                "pull-denied",
                "the registry denies access to image {image}: it is private, or does not exist{hint}",
                image=image,
                hint=hint,
            ),
            f"check its name; for a private image, {LOG_IN}",
        ),
    }
    return reasons.get(failure)
