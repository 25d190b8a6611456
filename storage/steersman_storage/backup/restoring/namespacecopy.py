"""Turns the objects of a namespace into those of a copy that cannot act on the original.

References to the original namespace are redirected to the copy. The copy also gives up everything that both would
share: hosts, addresses, devices, storage outside claims, and the cluster-wide objects of Helm releases. The same rules apply to
the manifests that Helm, Compose and `kubectl apply` have stored, which may have null in place of any field.

`closedcopies` cuts the copy off from the network. So its pods also lose the ways around a NetworkPolicy: the node's
namespaces, its sockets, and privileged mode.

- References change inside ConfigMaps and Secrets too, and so does an unrelated setting such as `namespace: shop`.
- Custom resources lose their status, because it can name the original's external resources.
- TCP and UDP routes on another namespace's Gateway are detached. Endpoints with fixed addresses keep them.
- A claim without saved data starts empty. If its volume NAME was created by hand, it waits for the volume NAME-copy.
- A Compose project keeps its name.
- The copy leaves the Compose networks that other projects share. References inside volumes and images do not change.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

from msgspec.structs import replace

from steersman.document import Document
from steersman_common.annotations import ACME_ENABLED, DNS_GROUP
from steersman_common.backups import savedobjects as objects
from steersman_common.changes import LAST_APPLIED
from steersman_common.network import ingressproxy, tracing
from steersman_common.network.podsources import ALLOWED_SOURCES
from steersman_common.pods import containeroptions
from steersman_common.volumes import inplace, local
from steersman_common.wellknown import NAMESPACE_NAME_LABEL
from steersman_storage.backup.contents.selection import of_kind
from steersman_storage.backup.restoring import closedcopies, composerecords, helm

NAMES_A_NAMESPACE: Final = re.compile(rf"(?i).*namespace(s|override)?|-n|matchNames|{NAMESPACE_NAME_LABEL}")
# Fields that name objects, files or images, which keep their names in the copy.
KEPT_FIELD: Final = re.compile(r"name|key|image|path|.*Path|(secret|claim|service|serviceAccount)Name")
LABEL_FIELDS: Final = ("labels", "matchLabels", "selector", "nodeSelector")
# Annotations that claim a host or an address.
EXCLUSIVE_KEY: Final = re.compile(
    r"steersman\.io/(reserved-hosts|announced-by)|external-dns\..*|metallb\..*/loadBalancerIPs|.*/server-alias"
)
NAMESPACE_ROLES: Final = (tracing.LABEL, ingressproxy.NAMESPACE_LABEL)
HOST_NAMESPACES: Final = ("hostNetwork", "hostPID", "hostIPC")
SOCKET_PATH: Final = re.compile(r"(/var)?/run(/.*)?|.*\.sock(et)?")


class NamespaceCopy:
    """The copy `target` of the namespace `original`. `warnings` lists the changes that the user must know about.

    Args:
        saved: all objects of the backup.
        cluster_scoped: the API group and kind of everything that has no namespace.
    """

    def __init__(
        self, original: str, target: str, saved: Sequence[Document], cluster_scoped: Collection[tuple[str, str]]
    ) -> None:
        self._original, self._target, self._cluster_scoped = original, target, cluster_scoped
        self.warnings: list[str] = []
        self._provisioned = {
            volume["metadata"]["name"]
            for volume in of_kind(saved, "PersistentVolume")
            if local.PROVISIONED_BY in volume["metadata"].get("annotations", {}) or inplace.is_in_place(volume)
        }
        self._variables = composerecords.variable_names(
            document for document in saved if document["metadata"].get("namespace") == original
        )
        services = [service["metadata"] for service in of_kind(saved, "Service")]
        names = [service["name"] for service in services if service["namespace"] == original]
        # Matches the original namespace in DNS names, service account names, settings, command lines and API paths.
        self._reference = re.compile(
            rf"""( \.(?={re.escape(original)}\.svc\b)
                 | (?<![\w-])(?:{"|".join(map(re.escape, names)) or "(?!)"})\.(?!{re.escape(original)}\.\w)
                 | system:serviceaccounts?:
                 | (?i:namespaces?)["']?[ ]*[=:][ ]*["']?
                 | (?:--namespace|\b(?:kubectl|helm|steer)\b[^;|&\n]{{0,1000}}?[ ]-n)[ =]+["']?
                 | /namespaces/
                 ){re.escape(original)}(?![\w-])""",
            re.VERBOSE,
        )

    def convert(self, saved: Document) -> Document:
        """The copy of a saved object. Raises BackupError."""
        if helm.release_name(saved):
            record = saved | {"metadata": saved["metadata"] | {"namespace": self._target}, "data": dict(saved["data"])}
            helm.relocate(record, self._release_object, self._redirect)
            return record
        if composerecords.is_record(saved):
            return composerecords.relocated(saved, self._target, lambda document: self._separate(document)[0])
        document, changes = self._separate(saved)
        kind, annotations = objects.core_kind(document), document["metadata"].get("annotations", {})
        if LAST_APPLIED in annotations:
            del annotations[LAST_APPLIED]
            with suppress(ValueError, KeyError, TypeError, AttributeError):  # the annotation may hold any text
                applied, _ = self._separate(json.loads(saved["metadata"]["annotations"][LAST_APPLIED]))
                annotations[LAST_APPLIED] = json.dumps(applied, separators=(",", ":")) + "\n"
        if kind in ("Job", "CronJob") and not (document["spec"].get("suspend") or objects.is_finished_job(saved)):
            document["spec"]["suspend"] = True
            changes.append("is suspended, so that its work is not done twice. To run it, set spec.suspend to false")
        if not kind:
            changes.append(
                "is a custom resource. If it names something outside the cluster that the original uses, its operator may "
                "change that, or delete it with the copy"
            )
        if not objects.is_history(saved):
            self.warnings += [f"{objects.display_name(document)} {change}" for change in changes]
        return document

    def _release_object(self, document: Document) -> Document | None:
        """Convert an object of a Helm release. Returns None if the object is outside the namespace."""
        namespace = document["metadata"].get("namespace") or self._original
        if namespace == self._original and objects.group_and_kind(document) not in self._cluster_scoped:
            return self._separate(document)[0]
        self.warnings.append(
            f"{objects.display_name(document)} is outside the namespace, so it stays in the original's Helm release only"
        )
        return None

    def _separate(self, original: Document) -> tuple[Document, list[str]]:
        """Return an object's counterpart in the copy, and descriptions of the changes."""
        if objects.core_kind(original) == "NetworkPolicy":
            original = closedcopies.opened(original)  # the original may itself be a closed copy
        document, changes = self._redirect(original), []
        kind, metadata, spec = objects.core_kind(document), document["metadata"], document.get("spec") or {}
        if kind == "Secret" and original.get("data"):
            document["data"] = self._redirect_secret(metadata.get("name", ""), original["data"])
        if any(document.get(key) != original.get(key) for key in ("spec", "data")):
            changes.append(f"referred to the namespace {self._original}, and now refers to {self._target}")
        annotations = metadata.get("annotations") or {}
        for key in list(filter(EXCLUSIVE_KEY.fullmatch, annotations)):
            del annotations[key]
        match kind:
            case "Namespace":
                metadata["name"] = self._target
                labels = metadata.get("labels") or {}
                for key in NAMESPACE_ROLES:
                    labels.pop(key, None)
                for key in [key for key in labels if key.startswith(DNS_GROUP)]:
                    del labels[key]
                    changes.append(f"lacks the label {key}, with which it would answer to the original's names")
                if annotations.pop(ALLOWED_SOURCES, None):
                    changes.append(f"lacks the annotation {ALLOWED_SOURCES}, with which pods can bypass policies")
            case "NetworkPolicy":
                document = closedcopies.closed(document)
            case "RoleBinding":
                for subject in document.get("subjects") or ():
                    if subject["name"].startswith("system:"):
                        subject["name"] = self._redirect(subject["name"])
            case "Service":
                if spec.get("type") in ("NodePort", "LoadBalancer") or spec.get("externalIPs"):
                    changes.append("has new node ports, and none of the original's external addresses")
                spec.pop("externalIPs", None)
                spec.pop("loadBalancerIP", None)
                document = objects.without_addresses(document)
            case "Endpoints" | "EndpointSlice":
                changes.append("has fixed addresses, so it sends traffic to the same backends as the original")
            case "PersistentVolumeClaim" if volume := spec.pop("volumeName", ""):
                if volume not in self._provisioned:  # without a name, the claim could bind to the original's volume
                    spec["volumeName"] = f"{volume}-{self._target}"
            case "Ingress" | "Gateway" | "ListenerSet" | "HTTPRoute" | "GRPCRoute" | "TLSRoute":
                if hosts := self._rename_hosts(kind, spec):
                    metadata["annotations"] = annotations | {ACME_ENABLED: "false"}
                    changes.append(f"serves {', '.join(dict.fromkeys(hosts))} instead of the original's hosts")
            case "TCPRoute" | "UDPRoute" if shared := self._shared_gateways(spec):
                spec["parentRefs"] = [parent for parent in spec["parentRefs"] if parent not in shared]
                changes.append("is detached from the Gateways of other namespaces")
        for mapping in objects.mappings(document):
            changes += _without_host_access(mapping)
            changes += _without_devices(mapping)
            if kind and isinstance(mapping.get("containers"), list):
                changes += _detach_from_hosts(mapping)
        return document, changes

    def _redirect(self, node: Any, field: str = "") -> Any:
        """A deep copy of a field's value that refers to the copy wherever it referred to the original."""
        if isinstance(node, list):  # in a command line, a flag says what the next word is
            flags = ["", *(item if isinstance(item, str) and item.startswith("-") else "" for item in node)]
            return [self._redirect(item, flag or field) for item, flag in zip(node, flags, strict=False)]
        if isinstance(node, dict):
            if field in LABEL_FIELDS:  # selectors must still match
                return {
                    key: value if isinstance(value, str) and key != NAMESPACE_NAME_LABEL else self._redirect(value, key)
                    for key, value in node.items()
                }
            # The field name under which each child is redirected. An environment variable's value uses the variable's
            # name.
            meanings = {"value": str(node.get("name", ""))}
            if field in ("data", "stringData"):
                meanings = dict.fromkeys(filter(KEPT_FIELD.fullmatch, node), "")
            elif node.get("key") == NAMESPACE_NAME_LABEL:
                meanings["values"] = NAMESPACE_NAME_LABEL
            return {key: self._redirect(value, meanings.get(key, str(key))) for key, value in node.items()}
        if not isinstance(node, str) or self._original not in node or KEPT_FIELD.fullmatch(field):
            return node
        if NAMES_A_NAMESPACE.fullmatch(field):
            return ",".join(self._target if name.strip() == self._original else name for name in node.split(","))
        if field.startswith("nginx.ingress.") and node.startswith(f"{self._original}/"):  # NAMESPACE/SECRET
            return self._target + node.removeprefix(self._original)
        return self._reference.sub(rf"\g<1>{self._target}", node)

    def _redirect_secret(self, name: str, data: Document) -> Document:
        redirected = dict(data)
        for key, value in data.items():
            field = self._variables.get((name, key), key)
            with suppress(ValueError, TypeError):  # binary data stays as it is
                text = self._redirect({field: base64.b64decode(value).decode()}, "data")[field]
                redirected[key] = base64.b64encode(text.encode()).decode()
        return redirected

    def _shared_gateways(self, spec: Document) -> list[Document]:
        return [
            parent
            for parent in spec.get("parentRefs") or ()
            if parent.get("kind") != "Service" and (parent.get("namespace") or self._target) != self._target
        ]

    def _rename_hosts(self, kind: str, spec: Document) -> list[str]:
        """Move the hosts below a domain that never resolves, and return them. Catch-all rules also get a host."""
        hosts = []

        def renamed(host: str | None) -> str:
            hosts.append(f"{host or '*'}.{self._target}.invalid")
            return hosts[-1]

        if kind == "Ingress":
            spec["rules"] = [rule | {"host": renamed(rule.get("host"))} for rule in spec.get("rules") or [{}]]
            for tls in spec.get("tls") or ():
                tls["hosts"] = [renamed(host) for host in tls.get("hosts") or [""]]
        elif spec.get("listeners"):
            spec.pop("addresses", None)
            for listener in spec["listeners"]:
                if listener["protocol"] not in ("TCP", "UDP"):
                    listener["hostname"] = renamed(listener.get("hostname"))
        elif spec.get("hostnames") or self._shared_gateways(spec):
            spec["hostnames"] = [renamed(host) for host in spec.get("hostnames") or [""]]
        return hosts


def _without_host_access(mapping: Document) -> Iterator[str]:
    """Turn off the fields that let a pod act as its node. Operators use the same names. Yields the changes."""
    for field in (*HOST_NAMESPACES, "privileged"):
        if mapping.get(field) is True:
            mapping[field] = False
            yield f"has {field} turned off, because no NetworkPolicy confines such a pod"
    if mapping.get("mountPropagation") == "Bidirectional":  # only a privileged container may have it
        mapping["mountPropagation"] = "HostToContainer"


def _without_devices(annotations: Document) -> Iterator[str]:
    """Remove the node's devices, which the original uses, from a pod's container options. Yields the changes."""
    text = annotations.get(containeroptions.CONTAINER_OPTIONS)
    if not isinstance(text, str):
        return
    try:
        options = containeroptions.decoded(text)
    except ValueError:
        return  # no container starts with these options
    if removed := [device.source for device in options.devices if device.is_privileged]:
        kept = tuple(device for device in options.devices if not device.is_privileged)
        annotations[containeroptions.CONTAINER_OPTIONS] = containeroptions.encoded(replace(options, devices=kept))
        yield f"does not get the node's {', '.join(removed)}"


def _has_sockets(volume: Document) -> bool:
    """Whether a volume gives access to a program on the node, which a read-only mount does not prevent."""
    host_path = volume.get("hostPath") or {}
    return host_path.get("type") == "Socket" or bool(SOCKET_PATH.fullmatch(host_path.get("path") or ""))


def _detach_from_hosts(pod_spec: Document) -> Iterator[str]:
    """Remove the host ports, sockets and writable storage that a pod would share with the original. Yields the changes."""
    containers = [*(pod_spec.get("initContainers") or ()), *pod_spec["containers"]]
    mounts = [mount for container in containers for mount in container.get("volumeMounts") or ()]
    written = {mount["name"] for mount in mounts if not mount.get("readOnly")}
    for volume in pod_spec.get("volumes") or ():
        if _has_sockets(volume):
            path = volume.pop("hostPath")["path"]
            volume["emptyDir"] = {}
            yield f"has an emptyDir in place of the node's {path}, through which it could act on the node"
        for source in ("hostPath", "nfs", "iscsi", "csi"):
            if volume["name"] in written and volume.get(source) and not volume[source].get("readOnly"):
                del volume[source]
                volume["emptyDir"] = {}
                yield f"has an emptyDir in place of the {source} volume {volume['name']}, which holds the original's files"
    for port in (port for container in containers for port in container.get("ports") or ()):
        if number := port.pop("hostPort", None):
            yield f"does not use the host port {number}"
