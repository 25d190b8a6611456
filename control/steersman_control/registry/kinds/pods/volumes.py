"""Validates a pod's volumes and their sources.

The rules and error paths are those of Kubernetes' core validation, even where a path differs from the document's
(`persistentDisk`, or a missing index).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, at, keyed
from steersman_control.registry.kinds.claims import validate_claim_spec
from steersman_control.registry.kinds.pods.environment import VOLUME_FIELDS, validate_field_ref, validate_resource_ref
from steersman_control.registry.metadata import validate_template_metadata
from steersman_control.registry.selectors import validate_selector

Source = Mapping[str, Any]

HOST_PATH_TYPES: Final = (
    "", "BlockDevice", "CharDevice", "Directory", "DirectoryOrCreate", "File", "FileOrCreate", "Socket"
)  # fmt: skip
MODE_MAX: Final = 0o777  # permission bits of a projected file
TOKEN_SECONDS: Final = (600, 1 << 32)  # minimum and maximum lifetime of a projected token
BYTE_MAX: Final = 255  # the largest LUN or partition number
KEY_TYPES: Final = ("ECDSAP256", "ECDSAP384", "ECDSAP521", "ED25519", "RSA3072", "RSA4096")

PULL_POLICIES: Final = ("Always", "IfNotPresent", "Never")  # for image volumes and containers
# The required fields of each volume source.
REQUIRED: Final[Mapping[str, tuple[str, ...]]] = {
    "awsElasticBlockStore": ("volumeID",),
    "azureDisk": ("diskName", "diskURI"),
    "azureFile": ("secretName", "shareName"),
    "cephfs": ("monitors",),
    "cinder": ("volumeID",),
    "configMap": ("name",),
    "csi": ("driver",),
    "ephemeral": ("volumeClaimTemplate",),
    "flexVolume": ("driver",),
    "gcePersistentDisk": ("pdName",),
    "gitRepo": ("repository",),
    "glusterfs": ("endpoints", "path"),
    "hostPath": ("path",),
    "iscsi": ("targetPortal", "iqn"),
    "nfs": ("server", "path"),
    "persistentVolumeClaim": ("claimName",),
    "photonPersistentDisk": ("pdID",),
    "portworxVolume": ("volumeID",),
    "quobyte": ("registry", "volume"),
    "rbd": ("monitors", "image"),
    "scaleIO": ("gateway", "system", "volumeName"),
    "secret": ("secretName",),
    "storageos": ("volumeName",),
    "vsphereVolume": ("volumePath",),
}
# The order in which Kubernetes checks sources: the first one counts, and any other is an error.
_ORDER: Final = (
    "emptyDir", "hostPath", "gitRepo", "gcePersistentDisk", "awsElasticBlockStore", "secret", "nfs", "iscsi", "glusterfs",
    "flocker", "persistentVolumeClaim", "rbd", "cinder", "cephfs", "quobyte", "downwardAPI", "fc", "flexVolume", "configMap",
    "azureFile", "vsphereVolume", "photonPersistentDisk", "portworxVolume", "azureDisk", "storageos", "projected", "scaleIO",
    "csi", "ephemeral", "image",
)  # fmt: skip


def validate_volumes(volumes: Any, path: str, errors: ErrorList) -> None:
    """Check a pod spec's volumes."""
    names: set[str] = set()
    for index, volume in enumerate(volumes):
        item_path, name = at(path, index), volume.get("name", "")
        if not name:
            errors.required(f"{item_path}.name")
        elif problem := formats.dns_label(name):
            errors.invalid(f"{item_path}.name", name, problem)
        elif name in names:
            errors.duplicate(f"{item_path}.name", name)
        names.add(name)
        sources = [kind for kind in _ORDER if kind in volume]
        if not sources:
            errors.required(item_path, "must specify a volume type")
        for kind in sources[1:]:
            errors.forbidden(f"{item_path}.{kind}", "may not specify more than 1 volume type")
        for kind in sources[:1]:
            source_path = f"{item_path}.{'persistentDisk' if kind == 'gcePersistentDisk' else kind}"
            validate_source(kind, volume[kind], source_path, errors)


def validate_source(kind: str, source: Source, path: str, errors: ErrorList) -> None:
    """Check one source of a volume."""
    errors.required_fields(path, source, REQUIRED.get(kind, ()))
    if validator := _SOURCE_VALIDATORS.get(kind):
        validator(source, path, errors)


def _empty_dir(source: Source, path: str, errors: ErrorList) -> None:
    if str(source.get("sizeLimit", "")).startswith("-"):
        errors.forbidden(f"{path}.sizeLimit", "SizeLimit field must be a valid resource quantity")


def _host_path(source: Source, path: str, errors: ErrorList) -> None:
    errors.format(f"{path}.path", source.get("path", ""), formats.no_backsteps(source.get("path", "")))
    errors.one_of(f"{path}.type", source.get("type", ""), HOST_PATH_TYPES)


def _validate_partition(source: Source, path: str, errors: ErrorList) -> None:
    errors.between(f"{path}.partition", source.get("partition"), 0, BYTE_MAX)


def _files(source: Source, path: str, errors: ErrorList) -> None:
    _validate_mode(source, path, "defaultMode", errors)
    _validate_items(source, path, errors)


def _validate_items(source: Source, path: str, errors: ErrorList) -> None:
    for index, item in enumerate(source.get("items", ())):
        item_path = at(f"{path}.items", index)
        errors.required_fields(item_path, item, ("key", "path"))
        validate_file_path(item.get("path", ""), f"{item_path}.path", errors)
        _validate_mode(item, item_path, "mode", errors)


def _nfs(source: Source, path: str, errors: ErrorList) -> None:
    if not source.get("path", "").startswith("/"):
        errors.invalid(f"{path}.path", source.get("path", ""), "must be an absolute path")


def _iscsi(source: Source, path: str, errors: ErrorList) -> None:
    for name in ("iqn", "initiatorName"):
        value = source.get(name, "")
        if value and not value.startswith(("iqn.", "eui.", "naa.")):
            errors.invalid(f"{path}.{name}", value, "must be valid format starting with iqn, eui, or naa")
    errors.between(f"{path}.lun", source.get("lun", 0), 0, BYTE_MAX)
    if (source.get("chapAuthDiscovery") or source.get("chapAuthSession")) and "secretRef" not in source:
        errors.required(f"{path}.secretRef")


def _fc(source: Source, path: str, errors: ErrorList) -> None:
    targets, ids = source.get("targetWWNs", ()), source.get("wwids", ())
    if not targets and not ids:
        errors.required(f"{path}.targetWWNs", "must specify either targetWWNs or wwids, but not both")
    if targets and ids:
        errors.invalid(f"{path}.targetWWNs", targets, "targetWWNs and wwids can not be specified simultaneously")
    if targets and "lun" not in source:
        errors.required(f"{path}.lun", "lun is required if targetWWNs is specified")
    elif targets:
        errors.between(f"{path}.lun", source["lun"], 0, BYTE_MAX)


def _flocker(source: Source, path: str, errors: ErrorList) -> None:
    dataset_name, dataset_uuid = source.get("datasetName", ""), source.get("datasetUUID")
    if not dataset_name and not dataset_uuid:
        errors.required(path, "one of datasetName and datasetUUID is required")
    if dataset_name and dataset_uuid:
        errors.invalid(path, "resource", "datasetName and datasetUUID can not be specified simultaneously")
    if "/" in dataset_name:
        errors.invalid(f"{path}.datasetName", dataset_name, "must not contain '/'")


def _flex(source: Source, path: str, errors: ErrorList) -> None:
    for key in source.get("options", ()):
        if f".{key.partition('/')[0].lower()}".endswith((".kubernetes.io", ".k8s.io")):
            errors.invalid(keyed(f"{path}.options", key), key, "kubernetes.io and k8s.io namespaces are reserved")


def _secret_ref(source: Source, path: str, errors: ErrorList) -> None:
    if "secretRef" in source and not source["secretRef"].get("name"):
        errors.required(f"{path}.secretRef.name")


def _azure_disk(source: Source, path: str, errors: ErrorList) -> None:
    kind, uri = source.get("kind"), source.get("diskURI", "")
    errors.one_of(f"{path}.cachingMode", source.get("cachingMode", "None"), ("None", "ReadOnly", "ReadWrite"))
    errors.one_of(f"{path}.kind", kind or "Shared", ("Dedicated", "Managed", "Shared"))
    if kind == "Managed" and not uri.startswith("/subscriptions/"):
        errors.unsupported(f"{path}.diskURI", uri, ("/subscriptions/{sub-id}/resourcegroups/{group-name}/…",))
    if kind not in (None, "Managed") and not uri.startswith("https://"):
        errors.unsupported(f"{path}.diskURI", uri, ("https://{account-name}.blob.core.windows.net/…",))


def _csi(source: Source, path: str, errors: ErrorList) -> None:
    if driver := source.get("driver"):
        errors.format(f"{path}.driver", driver, formats.driver_name(driver))
    if "nodePublishSecretRef" in source and not source["nodePublishSecretRef"].get("name"):
        errors.required(f"{path}.nodePublishSecretRef.name")


def _ephemeral(source: Source, path: str, errors: ErrorList) -> None:
    template = source.get("volumeClaimTemplate")
    if template is None:
        return
    item_path = f"{path}.volumeClaimTemplate"
    validate_template_metadata(template.get("metadata", {}), f"{item_path}.metadata", errors)
    validate_claim_spec(template.get("spec", {}), f"{item_path}.spec", errors)


# --- downward API and projected volumes ---


def _downward(source: Source, path: str, errors: ErrorList) -> None:
    _validate_mode(source, path, "defaultMode", errors)
    for file in source.get("items", ()):
        _validate_downward_file(file, path, errors)


def _validate_downward_file(file: Source, path: str, errors: ErrorList) -> None:
    if not file.get("path"):
        errors.required(f"{path}.path")
    validate_file_path(file.get("path", ""), f"{path}.path", errors)
    if "fieldRef" in file:
        validate_field_ref(file["fieldRef"], f"{path}.fieldRef", VOLUME_FIELDS, errors)
        if "resourceFieldRef" in file:
            errors.invalid(path, "resource", "fieldRef and resourceFieldRef can not be specified simultaneously")
    elif "resourceFieldRef" in file:
        validate_resource_ref(file["resourceFieldRef"], f"{path}.resourceFieldRef", errors, in_volume=True)
    else:
        errors.required(path, "one of fieldRef and resourceFieldRef is required")
    _validate_mode(file, path, "mode", errors)


def _projected(source: Source, path: str, errors: ErrorList) -> None:
    """Validate a projected volume. Its sources share a directory, so their file paths must be unique."""
    _validate_mode(source, path, "defaultMode", errors)
    seen: set[str] = set()
    for index, projection in enumerate(source.get("sources") or ()):
        item_path = at(f"{path}.sources", index)
        for kind, projected in projection.items():
            _validate_projection(kind, projected, f"{item_path}.{kind}", path, errors)
            for file in _file_paths(kind, projected):
                if file in seen:
                    errors.invalid(path, file, "conflicting duplicate paths")
                seen.add(file)
        if len(projection) > 1:
            errors.forbidden(item_path, "may not specify more than 1 volume type per source")


def _file_paths(kind: str, source: Source) -> list[str]:
    """Return the file paths of a projected source. As in Kubernetes, a token's path is not checked for conflicts."""
    if kind == "podCertificate":
        return [
            source[name] for name in ("credentialBundlePath", "keyPath", "certificateChainPath") if source.get(name)
        ]
    if kind == "clusterTrustBundle":
        return [source.get("path", "")]
    return [item["path"] for item in source.get("items", ()) if item.get("path")]


def _validate_projection(kind: str, source: Source, path: str, volume: str, errors: ErrorList) -> None:
    match kind:
        case "configMap" | "secret":
            if not source.get("name"):
                errors.required(f"{path}.name")
            _validate_items(source, path, errors)
        case "downwardAPI":
            for file in source.get("items", ()):
                _validate_downward_file(file, path, errors)
        case "serviceAccountToken":
            errors.between(f"{path}.expirationSeconds", source.get("expirationSeconds"), *TOKEN_SECONDS)
            if not source.get("path"):
                errors.required(f"{volume}.path")
            else:
                validate_file_path(source["path"], f"{volume}.path", errors)
        case "clusterTrustBundle":
            _validate_trust_bundle(source, path, errors)
        case "podCertificate":
            _validate_certificate(source, path, errors)


def _validate_trust_bundle(source: Source, path: str, errors: ErrorList) -> None:
    if "name" in source and "signerName" in source:
        errors.invalid(path, source, "only one of name and signerName may be used")
    elif "name" in source:
        if not source["name"]:
            errors.required(f"{path}.name", "must be a valid object name")
        if "labelSelector" in source:
            errors.invalid(
                f"{path}.labelSelector", source["labelSelector"], "labelSelector must be unset if name is specified"
            )
    elif "signerName" in source:
        if not source["signerName"]:
            errors.required(f"{path}.signerName", "must be a valid signer name")
        validate_selector(source.get("labelSelector", {}), f"{path}.labelSelector", errors)
    else:
        errors.required(path, "either name or signerName must be specified")
    if not source.get("path"):
        errors.required(f"{path}.path")
    validate_file_path(source.get("path", ""), f"{path}.path", errors)


def _validate_certificate(source: Source, path: str, errors: ErrorList) -> None:
    errors.one_of(f"{path}.keyType", source.get("keyType", ""), KEY_TYPES)
    errors.at_least(f"{path}.maxExpirationSeconds", source.get("maxExpirationSeconds"), 3600)
    path_fields = [name for name in ("credentialBundlePath", "keyPath", "certificateChainPath") if source.get(name)]
    for name in path_fields:
        validate_file_path(source[name], f"{path}.{name}", errors)
    if not path_fields:
        errors.required(path, "specify at least one of credentialBundlePath, keyPath, and certificateChainPath")


# --- paths and modes --------------------------------------------------------------------------------------------------


def validate_relative_path(value: str, path: str, errors: ErrorList) -> None:
    """Check a path that must stay inside a volume."""
    if value.startswith("/"):
        errors.invalid(path, value, "must be a relative path")
    errors.format(path, value, formats.no_backsteps(value))


def validate_file_path(value: str, path: str, errors: ErrorList) -> None:
    """Validate the path of a projected file. Names that start with `..` are reserved for the agent."""
    validate_relative_path(value, path, errors)
    if value.startswith("..") and not value.startswith("../"):
        errors.invalid(path, value, "must not start with '..'")


def _validate_mode(source: Source, path: str, name: str, errors: ErrorList) -> None:
    mode = source.get(name)
    if mode is not None and not 0 <= mode <= MODE_MAX:
        errors.invalid(f"{path}.{name}", mode, "must be a number between 0 and 0777 (octal), both inclusive")


def _image(source: Source, path: str, errors: ErrorList) -> None:
    errors.one_of(f"{path}.pullPolicy", source.get("pullPolicy"), PULL_POLICIES)


_SOURCE_VALIDATORS: Final[Mapping[str, Callable[[Source, str, ErrorList], None]]] = {
    "awsElasticBlockStore": _validate_partition,
    "azureDisk": _azure_disk,
    "cinder": _secret_ref,
    "configMap": _files,
    "csi": _csi,
    "downwardAPI": _downward,
    "emptyDir": _empty_dir,
    "ephemeral": _ephemeral,
    "fc": _fc,
    "flexVolume": _flex,
    "flocker": _flocker,
    "gcePersistentDisk": _validate_partition,
    "gitRepo": lambda source, path, errors: validate_relative_path(
        source.get("directory", ""), f"{path}.directory", errors
    ),
    "hostPath": _host_path,
    "image": _image,
    "iscsi": _iscsi,
    "nfs": _nfs,
    "projected": _projected,
    "secret": _files,
    "storageos": _secret_ref,
}
