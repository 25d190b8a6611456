"""The CustomResourceDefinition of PythonPolicy.

Permission to write a PythonPolicy gives control over all writes. Among the default roles, only cluster-admin has it.

The build runs this module to generate the SDK's model, so it may import only the standard library.
"""

from __future__ import annotations

from typing import Any, Final

GROUP: Final = "steersman.io"
KIND: Final = "PythonPolicy"
PLURAL: Final = "pythonpolicies"
PREFIX: Final = f"/{GROUP}/{PLURAL}/"  # the key prefix in the store
WORKING: Final = "Working"  # the type of the status condition
SOURCE_MAX: Final = 256 << 10


def definition() -> dict[str, Any]:
    """Return the CustomResourceDefinition of PythonPolicy."""
    texts = {"type": "array", "items": {"type": "string"}}
    function = {
        "type": "object",
        "required": ["name", "role"],
        "properties": {
            "name": {"type": "string"},
            "role": {"type": "string", "enum": ["validate", "mutate", "controller", "node_filter", "node_score"]},
            "resources": {
                **texts,
                "description": "The resource that the function applies to, such as deployments.apps.",
            },
            "operations": texts,
        },
    }
    spec = {
        "type": "object",
        "required": ["source", "functions"],
        "properties": {
            "source": {
                "type": "string",
                "maxLength": SOURCE_MAX,
                "description": "The Python source code of the policy.",
            },
            "functions": {
                "type": "array",
                "items": function,
                "description": "The decorated functions in the source code.",
            },
            "timeoutSeconds": {"type": "number", "minimum": 0.01, "maximum": 10, "default": 1},
            "memoryMiB": {"type": "integer", "minimum": 32, "maximum": 4096, "default": 256},
        },
    }
    condition = {
        "type": "object",
        "required": ["type", "status"],
        "properties": {
            name: {"type": "string"} for name in ("type", "status", "reason", "message", "lastTransitionTime")
        }
        | {"observedGeneration": {"type": "integer", "format": "int64"}},
    }
    status = {"type": "object", "properties": {"conditions": {"type": "array", "items": condition}}}
    state = f".status.conditions[?(@.type=='{WORKING}')]"
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{PLURAL}.{GROUP}"},
        "spec": {
            "group": GROUP,
            "names": {"kind": KIND, "listKind": f"{KIND}List", "plural": PLURAL, "singular": "pythonpolicy"},
            "scope": "Cluster",
            "versions": [
                {
                    "name": "v1",
                    "served": True,
                    "storage": True,
                    "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec, "status": status}}},
                    "subresources": {"status": {}},
                    "additionalPrinterColumns": [
                        {"name": "Working", "type": "string", "jsonPath": f"{state}.status"},
                        {"name": "Why", "type": "string", "jsonPath": f"{state}.message"},
                        {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"},
                    ],
                }
            ],
        },
    }
