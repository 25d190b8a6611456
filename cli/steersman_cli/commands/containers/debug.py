"""`debug`: start an ephemeral container, a modified copy of a pod, or a pod with access to a node."""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Mapping
from typing import Any, Final

import click

from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman.document import Document
from steersman.types import Pod
from steersman.types.core import ContainerStatus
from steersman_cli.commands.containers.attach import follow, new_container_options
from steersman_cli.commands.containers.logs import show_log
from steersman_cli.commands.containers.podcontainers import pod_target, pods_of
from steersman_cli.framework.output import print_line
from steersman_cli.framework.session import Session

START_TIMEOUT_S: Final = 60.0  # includes the image pull
# The security context of each `--profile`.
PROFILES: Final[Mapping[str, Document]] = {
    "legacy": {},
    "general": {"capabilities": {"add": ["SYS_PTRACE"]}},
    "baseline": {},
    "restricted": {
        "allowPrivilegeEscalation": False,
        "capabilities": {"drop": ["ALL"]},
        "runAsNonRoot": True,
        "seccompProfile": {"type": "RuntimeDefault"},
    },
    "netadmin": {"capabilities": {"add": ["NET_ADMIN", "NET_RAW"]}},
    "sysadmin": {"privileged": True},
}
# With these profiles, a node debugging pod mounts the node's root at /host.
HOST_ACCESS_PROFILES: Final = ("legacy", "general", "sysadmin")
PROBES: Final = ("livenessProbe", "readinessProbe", "startupProbe")


@click.command()
@click.option("--image", default="", help="Image of the debug container.")
@click.option("-c", "--container", default="", help="Name of the debug container.  [default: a generated name]")
@click.option("--target", default="", help="Share the process namespace of this container.")
@click.option(
    "--copy-to", default="", metavar="NAME", help="Create a copy of the pod with this name, and debug the copy."
)
@click.option("--same-node", is_flag=True, help="With --copy-to, schedule the copy on the same node.")
@click.option(
    "--profile",
    type=click.Choice(list(PROFILES)),
    default="legacy",
    show_default=True,
    help="Security profile of the debug container.",
)
@new_container_options
@click.argument("words", nargs=-1, required=True, metavar="POD|node/NAME [-- COMMAND…]")
@click.pass_obj
def debug(session: Session, /, words: tuple[str, ...], **options: Any) -> int:
    """Start a debug container in a pod or on a node.

    \b
    Examples:
      steer debug -it web-1 --image busybox --target web
      steer debug web-1 --copy-to web-debug --image busybox -it
      steer debug node/node-1 -it --image busybox
    """
    if not options["image"] and not (options["copy_to"] and options["container"]):
        raise click.ClickException("you must specify --image, or --copy-to together with the --container to change")
    return session.run(lambda client: _debug(session, client, words, options))


async def _debug(session: Session, client: AsyncClient, words: tuple[str, ...], options: dict[str, Any]) -> int:
    target, name = await pod_target(session, client, words[:1])
    container = container_of(list(words[1:]), options)
    if target.info.kind == "Node":
        manifest = node_pod(name, f"node-debugger-{name}-{SystemEntropy().suffix()}", container, options["profile"])
        _inform(
            options,
            f"Creating debugging pod {manifest['metadata']['name']} with container {container['name']} on node {name}.",
        )
        pod = Pod.from_dict(await client.create(manifest, timeout=session.timeout))
    else:
        pod = (await pods_of(session, client, target, name))[0]
        if not options["container"]:
            _inform(options, f"Defaulting debug container name to {container['name']}.")
        if options["copy_to"]:
            document = await client.get("pods", pod.name, pod.namespace, timeout=session.timeout)
            manifest = copy_of(document, options["copy_to"], container, same_node=options["same_node"])
            pod = Pod.from_dict(await client.create(manifest, timeout=session.timeout))
        else:
            await _add_ephemeral_container(client, pod, container, options)
    if not (options["attach"] if options["attach"] is not None else options["stdin"]):
        return 0
    status = await _wait_until_started(client, pod, container["name"])
    if status.state.terminated is not None:
        await show_log(client, pod, container["name"])
        return int(status.state.terminated.exit_code)
    pod = await client.get(Pod, pod.name, pod.namespace)  # read the pod again to get the new container
    await follow(
        client, pod, container["name"], stdin=options["stdin"], terminal=options["tty"], quiet=options["quiet"]
    )
    return 0


def _inform(options: dict[str, Any], text: str) -> None:
    if not options["quiet"]:
        print_line(text, err=True)


def container_of(command: list[str], options: dict[str, Any]) -> Document:
    """Build the debug container from the command's options."""
    container: Document = {
        "name": options["container"] or f"debugger-{SystemEntropy().suffix()}",
        "terminationMessagePolicy": "File",
        "stdin": options["stdin"],
        "tty": options["tty"],
    }
    if options["image"]:
        container["image"] = options["image"]
    if command:
        container["command"] = command
    if options["image_pull_policy"]:
        container["imagePullPolicy"] = options["image_pull_policy"]
    if options["env"]:
        container["env"] = [dict(zip(("name", "value"), pair.split("=", 1), strict=False)) for pair in options["env"]]
    if security_context := PROFILES[options["profile"]]:
        container["securityContext"] = security_context
    return container


async def _add_ephemeral_container(client: AsyncClient, pod: Pod, container: Document, options: dict[str, Any]) -> None:
    if options["target"]:
        container = {**container, "targetContainerName": options["target"]}
        _inform(options, f'Targeting container "{options["target"]}".')
    await client.patch(
        Pod,
        pod.name,
        {"spec": {"ephemeralContainers": [container]}},
        pod.namespace,
        format="strategic",
        subresource="ephemeralcontainers",
    )


def copy_of(pod: Document, name: str, container: Document, *, same_node: bool) -> Document:
    """Copy a pod without its labels, owners and probes. Add `container`, or update the container of that name."""
    spec = copy.deepcopy(pod["spec"])
    spec.pop("ephemeralContainers", None)
    if not same_node:
        spec.pop("nodeName", None)
    for original in spec["containers"]:
        for probe in PROBES:
            original.pop(probe, None)
    existing = next((original for original in spec["containers"] if original["name"] == container["name"]), None)
    if existing is None:
        spec["containers"].append(container)
        spec.setdefault("shareProcessNamespace", True)
    else:
        existing.update(container)
        if "command" in container:
            existing.pop("args", None)
    metadata = {"name": name, "namespace": pod["metadata"]["namespace"]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def node_pod(node: str, name: str, container: Document, profile: str) -> Document:
    """A pod that runs on a node despite its taints. Most profiles share the node's namespaces and mount its root at
    /host.
    """
    spec: Document = {
        "containers": [container],
        "nodeName": node,
        "restartPolicy": "Never",
        "tolerations": [{"operator": "Exists"}],
    }
    if profile in HOST_ACCESS_PROFILES:
        container["volumeMounts"] = [{"name": "host-root", "mountPath": "/host"}]
        spec["volumes"] = [{"name": "host-root", "hostPath": {"path": "/"}}]
    if profile in (*HOST_ACCESS_PROFILES, "netadmin"):
        spec |= {"hostIPC": True, "hostNetwork": True, "hostPID": True}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


async def _wait_until_started(client: AsyncClient, pod: Pod, container: str) -> ContainerStatus:
    """Return the container's status once it is running or has terminated. Raises TimeoutError."""
    async with asyncio.timeout(START_TIMEOUT_S):
        async for event in client.watch(Pod, pod.namespace, fields=f"metadata.name={pod.name}"):
            pod_status = event.object.status
            for status in (*pod_status.ephemeral_container_statuses, *pod_status.container_statuses):
                if status.name == container and (status.state.running or status.state.terminated):
                    started: ContainerStatus = status
                    return started
    raise click.ClickException(f"pod {pod.name} was deleted")
