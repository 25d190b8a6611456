"""Generate the modules of `steersman.models` from Kubernetes' JSON schemas and the built-in custom kinds."""

from __future__ import annotations

import json
import keyword
import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

# The schemas do not give a kind's scope. A test compares this list with the server's registry.
CLUSTER_SCOPED = """
    APIService CSIDriver CSINode CertificateSigningRequest ClusterRole ClusterRoleBinding ClusterTrustBundle
    ComponentStatus CustomResourceDefinition DeviceClass DeviceTaintRule FlowSchema IPAddress IngressClass
    MutatingAdmissionPolicy MutatingAdmissionPolicyBinding MutatingWebhookConfiguration Namespace Node PersistentVolume
    PriorityClass PriorityLevelConfiguration ResourceSlice RuntimeClass SelfSubjectAccessReview SelfSubjectReview
    SelfSubjectRulesReview ServiceCIDR StorageClass StorageVersionMigration SubjectAccessReview TokenReview
    ValidatingAdmissionPolicy ValidatingAdmissionPolicyBinding ValidatingWebhookConfiguration VolumeAttachment
    VolumeAttributesClass GatewayClass PythonPolicy
"""
# If several modules have a class of the same name, the package exports that of the last module in this list.
PREFERRED = ("admissionregistration_v1", "authentication_v1", "autoscaling_v2", "rbac_v1", "core_v1", "resource_v1")
TYPES = {"string": "str", "integer": "int", "number": "float", "boolean": "bool"}
SPECIAL_TYPES = {"Time": "datetime", "MicroTime": "datetime", "Quantity": "str", "IntOrString": "int | str"}
FORMATS = {"MicroTime": "micro-time", "Quantity": "quantity"}
META = "#/$defs/io.k8s.apimachinery.pkg.apis.meta.v1"
# A CustomResourceDefinition repeats these standard types, because its schema cannot have references.
STANDARD_TYPES = {"conditions": f"{META}.Condition", "selector": f"{META}.LabelSelector"}
HEADER = '''"""Models of {title}. Generated from the API's schemas; do not edit."""
from __future__ import annotations
from datetime import datetime
from typing import Any
from steersman.models._fields import field as _field
from steersman.models._model import Model
'''
METADATA_PROPERTIES = '''
    @property
    def revision(self) -> int:
        """The revision of the last write, or 0 for an object that was never stored."""
        return int(self.resource_version or 0)

    @property
    def controller(self) -> OwnerReference | None:
        """The owner that manages this object, if there is one."""
        return next((owner for owner in self.owner_references if owner.controller), None)
'''


def generate_models(schemas: bytes, crds: list[dict[str, Any]], out: Path) -> dict[str, str]:
    """Return the files for the package `out`: one module for each API group and version, and the index of their classes."""
    definitions = json.loads(schemas)["$defs"]
    for crd in crds:
        add_custom_kind(crd["spec"], definitions)
    modules: dict[str, list[str]] = defaultdict(list)
    for full_name in select(definitions):
        modules[locate(full_name)[0]].extend(class_lines(full_name, definitions))
    index: dict[str, str] = {}
    for module in (*reversed(modules), *PREFERRED, "_unpublished"):
        text = "\n".join(modules[module]) if module in modules else (out / f"{module}.py").read_text(encoding="utf-8")
        index |= dict.fromkeys(re.findall(r"^class (\w+)\(", text, re.MULTILINE), f"steersman.models.{module}")
    files = {}
    for module, lines in modules.items():
        body = "\n".join(lines).replace(f"{module}.", "")
        imports = [f"import steersman.models.{other} as {other}\n" for other in modules if f"{other}." in body]
        imports += ["from steersman.models._base import Resource\n"] if "(Resource," in body else []
        header = HEADER.format(title=module.replace("_", "/"))
        files[f"{module}.py"] = f"{header}{''.join(imports)}{body}\n"
    files["_index.py"] = f'"""The module of each model. Generated; do not edit."""\nMODULES = {index!r}\n'
    files["_index.pyi"] = "".join(f"from {module} import {name} as {name}\n" for name, module in index.items())
    return files


def add_custom_kind(spec: dict[str, Any], definitions: dict[str, Any]) -> None:
    """Add the storage version of a CustomResourceDefinition to `definitions`."""
    group, kind = spec["group"], spec["names"]["kind"]
    (version,) = (version for version in spec["versions"] if version["storage"])
    type_meta = {"x-kubernetes-group-version-kind": [{"group": group, "version": version["name"]}]}
    full_name = f"{group.partition('.')[0]}.{version['name']}.{kind}"
    extract_structs(version["schema"]["openAPIV3Schema"] | type_meta, full_name, definitions)


def extract_structs(
    schema: dict[str, Any], full_name: str, definitions: dict[str, Any], key: str = ""
) -> dict[str, Any]:
    """Move a schema's structs to `definitions`, and return the schema with references in their place.

    A struct is named after its path: an item of an HTTPRoute's `spec.rules[].matches` is an HTTPRouteRuleMatch.
    """
    if "items" in schema:
        singular = re.sub(r"(?<=ch|ss)es$|s$", "", full_name)
        return schema | {"items": extract_structs(schema["items"], singular, definitions, key)}
    if "properties" not in schema:
        return schema
    if key in STANDARD_TYPES:
        return {"$ref": STANDARD_TYPES[key]}
    prefix = full_name.removesuffix("Spec")
    properties = {
        name: extract_structs(child, prefix + name[0].upper() + name[1:], definitions, name)
        for name, child in schema["properties"].items()
    }
    definitions[full_name] = schema | {"properties": properties}
    return {"$ref": f"#/$defs/{full_name}"}


def select(definitions: dict[str, Any]) -> list[str]:
    """Return the structs of the stable API versions except list kinds, and then the alpha structs that they use."""
    structs = [name for name, definition in definitions.items() if "properties" in definition]
    selected = [name for name in structs if re.search(r"\.v\d+\.\w+(?<!List)$", name)]
    for name in selected:  # grows during the loop
        references = set(re.findall(r'#/\$defs/([^"]+)', json.dumps(definitions[name])))
        selected.extend(sorted(references.intersection(structs).difference(selected)))
    return selected


def locate(full_name: str) -> tuple[str, str]:
    """Return the module and the class name of a definition."""
    *_, group, version, name = full_name.split(".")
    return f"{group}_{version}", name


def class_lines(full_name: str, definitions: dict[str, Any]) -> Iterator[str]:
    """Yield the source code of the model class for one definition."""
    (module, name), definition = locate(full_name), definitions[full_name]
    properties, base = dict(definition["properties"]), "Model"
    if "x-kubernetes-group-version-kind" in definition and module != "meta_v1":
        api_version = "{group}/{version}".format(**definition["x-kubernetes-group-version-kind"][0]).lstrip("/")
        base = f"Resource, api_version={api_version!r}, namespaced={name not in CLUSTER_SCOPED.split()}"
        base += ", plural='endpoints'" if name == "Endpoints" else ""
        for inherited in ("apiVersion", "kind", "metadata"):
            properties.pop(inherited, None)
    yield f"\n\nclass {name}({base}):\n    {docstring(definition.get('description', name))}\n"
    for key, schema in properties.items():
        hint, description = annotation(schema, definitions), schema.get("description", "")
        # In a spec, an unset number or boolean often differs from zero. In a status, zero is simply omitted.
        unset_is_zero = key in definition.get("required", ()) or name.endswith("Status") or key == "generation"
        if (
            hint in ("datetime", "int | str")
            or key == "storageClassName"
            or (hint in ("int", "float", "bool") and not unset_is_zero)
        ):
            hint += " | None"
        target = schema.get("additionalProperties", schema.get("items", schema)).get("$ref", "").rpartition(".")[2]
        options = f", format={FORMATS[target]!r}" if target in FORMATS else ""
        yield f"    {snake_case(key)}: {hint} = _field(name={key!r}{options}, description={description!r})"
        yield f"    {docstring(description)}" if description else ""
    yield METADATA_PROPERTIES if name == "ObjectMeta" else ""


def annotation(schema: dict[str, Any], definitions: dict[str, Any]) -> str:
    """Return the Python type annotation for a schema."""
    if full_name := schema.get("$ref", "").rpartition("/")[2]:
        module, name = locate(full_name)
        if "properties" in definitions[full_name]:
            return f"{module}.{name}"
        return SPECIAL_TYPES.get(name, "dict[str, Any]" if "type" in definitions[full_name] else "Any")
    if "items" in schema:
        return f"list[{annotation(schema['items'], definitions)}]"
    if "additionalProperties" in schema:
        return f"dict[str, {annotation(schema['additionalProperties'], definitions)}]"
    json_type = schema["type"] if isinstance(schema["type"], str) else schema["type"][0]
    return "bytes" if schema.get("format") == "byte" else TYPES[json_type]


def snake_case(key: str) -> str:
    """Convert a JSON name: podIPs becomes pod_ips, and from becomes from_."""
    key = key.replace("APIV3", "ApiV3").replace("MiB", "Mib")
    words = re.findall(r"[A-Z]{2,}s$|[A-Z]+\d*(?![a-z])|[A-Z]?[a-z]+\d*", key)
    name = "_".join(words).lower()
    return f"{name}_" if keyword.iskeyword(name) or name in TYPES.values() else name


def docstring(text: str) -> str:
    escaped = text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\n    ")
    return f'"""{escaped}"""'
