"""`debug`: start an ephemeral container, a modified copy of a pod, or a pod with access to a node."""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any, Final

import click

from steersman import goyaml
from steersman._mergepatch import merge_patch
from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman.document import Document
from steersman.texts import read_text
from steersman.types import Pod
from steersman.types.core import ContainerStatus
from steersman_cli.commands.containers.attach import follow, new_container_options
from steersman_cli.commands.containers.logs import show_log
from steersman_cli.commands.containers.podcontainers import pod_target, pods_of
from steersman_cli.framework.manifests import read_manifests, targets_of
from steersman_cli.framework.options import option_group, parse_pairs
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
# The parts of a pod that a copy has only with --keep-PART.
KEPT_ON_REQUEST: Final = ("labels", "annotations", "liveness", "readiness", "startup")
NOT_CUSTOMIZABLE: Final = ("name", "command", "image", "lifecycle", "volumeDevices")
# The lists that --custom merges with the container's own, and the field that identifies their items.
MERGE_KEYS: Final = {"env": "name", "ports": "containerPort", "volumeMounts": "mountPath"}
copy_options = option_group(
    *(
        click.option(
            f"--keep-{part}",
            is_flag=True,
            help=f"With --copy-to, keep the {part}{' probes' if part + 'Probe' in PROBES else ''}.",
        )
        for part in KEPT_ON_REQUEST
    ),
    click.option(
        "--keep-init-containers/--no-keep-init-containers",
        default=True,
        help="With --copy-to, run the init containers.  [default: run]",
    ),
    click.option("--replace", is_flag=True, help="With --copy-to, delete the original pod."),
    click.option(
        "--set-image",
        multiple=True,
        metavar="CONTAINER=IMAGE,…",
        help="With --copy-to, change images. * selects all containers.",
    ),
    click.option(
        "--share-processes/--no-share-processes",
        default=None,
        help="With --copy-to, share the process namespace.  [default: if a container is added]",
    ),
)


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
@copy_options
@click.option(
    "--arguments-only", is_flag=True, help="Use the words after -- as the container's args instead of its command."
)
@click.option(
    "--custom",
    type=click.Path(path_type=Path, exists=True, dir_okay=False),
    help="JSON or YAML file with further fields of the debug container.",
)
@click.option("-f", "--filename", default="", metavar="PATH", help="Manifest of the pod or node to debug.")
@new_container_options
@click.argument("words", nargs=-1, metavar="POD|node/NAME [-- COMMAND…]")
@click.pass_obj
def debug(session: Session, /, words: tuple[str, ...], **options: Any) -> int:
    """Start a debug container in a pod or on a node.

    \b
    Examples:
      steer debug -it web-1 --image busybox --target web
      steer debug web-1 --copy-to web-debug --image busybox -it
      steer debug node/node-1 -it --image busybox
    """
    if not words and not options["filename"]:
        raise click.UsageError("NAME or filename is required for debug")
    for flag in ("replace", "set_image"):
        if options[flag] and not options["copy_to"]:
            raise click.ClickException(f"--{flag.replace('_', '-')} may only be used with --copy-to")
    if options["custom"] and not options["image"] and not options["container"]:
        raise click.ClickException("--custom needs a debug container: add --image or --container")
    if not options["image"] and not (options["copy_to"] and (options["container"] or options["set_image"])):
        raise click.ClickException("you must specify --image, or --copy-to together with the --container to change")
    return session.run(lambda client: _debug(session, client, words, options))


async def _debug(session: Session, client: AsyncClient, words: tuple[str, ...], options: dict[str, Any]) -> int:
    if options["filename"]:
        selected = await targets_of(session, client, read_manifests([options["filename"]]))
        if len(selected) > 1:
            raise click.ClickException(f"{options['filename']} must contain one object, not {len(selected)}")
        target, namespace = selected[0]
        session.namespace = namespace or session.namespace
        name = target.names[0]
        command = words
    else:
        target, name = await pod_target(session, client, words[:1])
        command = words[1:]
    container = container_of(list(command), options)
    custom = _custom_profile(options["custom"]) if options["custom"] else {}
    only_sets_images = not options["image"] and not options["container"]
    if target.info.kind == "Node":
        manifest = node_pod(name, f"node-debugger-{name}-{SystemEntropy().suffix()}", container, options["profile"])
        manifest["spec"]["containers"] = [_customized(container, custom)]
        _inform(
            options,
            f"Creating debugging pod {manifest['metadata']['name']} with container {container['name']} on node {name}.",
        )
        pod = Pod.from_dict(await client.create(manifest, timeout=session.timeout))
    else:
        pod = (await pods_of(session, client, target, name))[0]
        if not options["container"] and not only_sets_images:
            _inform(options, f"Defaulting debug container name to {container['name']}.")
        if options["copy_to"]:
            document = await client.get("pods", pod.name, pod.namespace, timeout=session.timeout)
            keep = [part for part in KEPT_ON_REQUEST if options[f"keep_{part}"]]
            added = None if only_sets_images else container
            _adjust_original(document["spec"], options)
            manifest = copy_of(document, options["copy_to"], added, same_node=options["same_node"], keep=keep)
            manifest["spec"]["containers"] = [
                _customized(each, custom) if each["name"] == container["name"] else each
                for each in manifest["spec"]["containers"]
            ]
            original = pod
            pod = Pod.from_dict(await client.create(manifest, timeout=session.timeout))
            if options["replace"]:
                await client.delete(Pod, original.name, original.namespace, grace=0, uid=original.uid)
        else:
            await _add_ephemeral_container(client, pod, _customized(container, custom), options)
    if only_sets_images or not (options["attach"] if options["attach"] is not None else options["stdin"]):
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
    if options["stdin"] and not options["tty"] and options.get("attach") is not False:
        container["stdinOnce"] = True  # otherwise the end of a piped input would detach us from the remaining output
    if options["image"]:
        container["image"] = options["image"]
    if command:
        container["args" if options.get("arguments_only") else "command"] = command
    if options["image_pull_policy"]:
        container["imagePullPolicy"] = options["image_pull_policy"]
    if options["env"]:
        container["env"] = [dict(zip(("name", "value"), pair.split("=", 1), strict=False)) for pair in options["env"]]
    if security_context := PROFILES[options["profile"]]:
        container["securityContext"] = security_context
    return container


def _custom_profile(path: Path) -> Document:
    fields = goyaml.load(read_text(path))
    if not isinstance(fields, dict) or fields.keys() & set(NOT_CUSTOMIZABLE):
        raise click.ClickException(f"{path} must contain fields of a container, except {', '.join(NOT_CUSTOMIZABLE)}")
    for field, key in MERGE_KEYS.items():
        items = fields.get(field) or []
        if not isinstance(items, list) or not all(isinstance(item, dict) and key in item for item in items):
            raise click.ClickException(f"{path}: {field} must be a list, and each of its items needs the field {key}")
    return fields


def _customized(container: Document, custom: Document) -> Document:
    """Apply the fields of --custom as a strategic merge patch."""
    lists = {}
    for field, key in MERGE_KEYS.items():
        if items := custom.get(field):
            own = {str(item[key]): item for item in container.get(field, [])}
            merged = [merge_patch(own.pop(str(item[key]), {}), item) for item in items]
            lists[field] = [*merged, *own.values()]
    customized: Document = merge_patch(container, custom | lists)
    return customized


def _adjust_original(spec: Document, options: dict[str, Any]) -> None:
    """Apply the flags that change the existing parts of a pod before it is copied."""
    images = parse_pairs(",".join(options["set_image"]))
    for container in spec["containers"]:
        container["image"] = images.get(container["name"]) or images.get("*") or container["image"]
    if unknown := images.keys() - {"*", *(container["name"] for container in spec["containers"])}:
        raise click.ClickException(f'--set-image: unable to find container named "{min(unknown)}"')
    if not options["keep_init_containers"]:
        spec.pop("initContainers", None)
    if options["share_processes"] is not None:
        spec["shareProcessNamespace"] = options["share_processes"]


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


def copy_of(
    pod: Document, name: str, container: Document | None, *, same_node: bool, keep: Collection[str] = ()
) -> Document:
    """Copy a pod without its owners, and without the parts of `KEPT_ON_REQUEST` that `keep` lacks.

    Add `container`, or update the container of that name.
    """
    spec = copy.deepcopy(pod["spec"])
    spec.pop("ephemeralContainers", None)
    if not same_node:
        spec.pop("nodeName", None)
    for original in spec["containers"]:
        for probe in PROBES:
            if probe.removesuffix("Probe") not in keep:
                original.pop(probe, None)
    metadata = {"name": name, "namespace": pod["metadata"]["namespace"]}
    metadata |= {part: pod["metadata"][part] for part in keep if part in pod["metadata"]}
    if container is not None:
        _put_container(spec, container)
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def _put_container(spec: Document, container: Document) -> None:
    existing = next((original for original in spec["containers"] if original["name"] == container["name"]), None)
    if existing is None:
        spec["containers"].append(container)
        spec.setdefault("shareProcessNamespace", True)
    else:
        existing.update(container)
        if "command" in container:
            existing.pop("args", None)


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
