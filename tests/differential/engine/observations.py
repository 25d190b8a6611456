"""Reduces a response to an observation: the part that must be equal in both clusters.

These parts are left out:

- The text of errors and warnings. Compared instead: The code, the reason, the invalid fields, and whether there is a
  warning.
- Times, UIDs, resource versions, hashes, signed tokens, random names, allocated addresses and ports. Compared instead:
  Whether they are set, and which allocated values are equal.
- The status of a built-in kind, and the annotations that controllers write. Compared instead: The status after a create
  or a write to `/status`, and both in the controllers' areas.
- The fields that controllers own in `managedFields`. Compared instead: The fields of the sequence's own managers.
- Empty values and the order of lists, in the controllers' areas. Compared instead: The other values.
"""

from __future__ import annotations

import json
import re

from tests.differential.engine.client import Response
from tests.differential.engine.documents import Json, lookup, walk
from tests.differential.engine.steps import Step

ALLOCATED_FIELDS = {
    "uid",
    "clusterIP",
    "clusterIPs",
    "nodePort",
    "healthCheckNodePort",
    "controller-uid",
    "batch.kubernetes.io/controller-uid",
}
POLICY_IS_ACTIVE = "#0="  # the warning of a policy's first expression, which is a constant
_TIME_FIELD = re.compile(r"(Timestamp|Time|^timeAdded)$")
_LAST_YEAR_IN_MANIFESTS = "2025"  # a later time comes from a server's clock
_CONTROLLER_ANNOTATION = re.compile(
    r"(deployment|pv|volume|volume\.beta)\.kubernetes\.io/|steersman\.io/"
    r"|autoscaling\.alpha\.kubernetes\.io/(conditions|current-metrics)"
)
_SIGNED_TOKEN = "ZXlKaGJHY2lP"  # how a JSON Web Token starts in a Secret's data
_OUR_MANAGERS = re.compile(r"tester|manager-|kubectl|helm|before-first-apply")


class Observer:
    """Observes the responses of one sequence. The key `message` explains a difference, and is not compared."""

    def __init__(self) -> None:
        self._aliases: dict[str, str] = {}

    def observe(self, step: Step, response: Response) -> Json:
        if step.observe == "compilation" and response.code in (201, 422):
            refused = refused_expressions(response)
            return {"compiles": {text: index not in refused for index, text in enumerate(step.expressions)}}
        if not response.ok:
            return refusal(response)
        if step.observe == "success":
            return {"code": 200}
        if step.observe == "evaluation":
            return {"code": response.code, "values": _expression_values(step, response)}
        head = {"code": response.code, "warned": bool(response.warnings), "message": " ".join(response.warnings)}
        if step.verb == "watch":
            return head | {"events": [line for event in response.body if (line := _event(event))]}
        if response.body.get("kind") == "Table":
            return head | _table(response.body)
        if "items" in response.body:
            return head | _page(response.body)
        if response.body.get("kind") == "Status":
            return head | {"body": "Status"}
        has_status = response.code == 201 or step.path.endswith("/status")
        return head | self._stored_object(response.body, has_status=has_status)

    def reviews(self, received: list[tuple[str, Json]]) -> Json:
        """Observe the AdmissionReviews of a request. Only those of the last attempt count.

        Kubernetes first tries a write on its cached object, which may be outdated.
        """
        received = [entry for entry in received if _old_version(entry[1]) == _old_version(received[-1][1])]
        by_webhook: dict[str, list[Json]] = {}
        for name, review in sorted(received, key=lambda entry: entry[0]):
            request = review["request"] | {"uid": "<uid>", "version": review["apiVersion"]}
            request["userInfo"] = self._normalize(request["userInfo"])
            for key in ("object", "oldObject"):
                if request.get(key):
                    request[key] = self._stored_object(request[key], has_status=request["operation"] == "CREATE")
            if request not in by_webhook.setdefault(name, []):
                by_webhook[name].append(request)
        return {"reviews": by_webhook} if by_webhook else {}

    def _stored_object(self, document: Json, *, has_status: bool) -> Json:
        """Observe an object. Controllers write the status of built-in kinds at their own pace."""
        document = self._normalize(document)
        metadata = document.setdefault("metadata", {})
        owners = _owners(metadata.pop("managedFields", None) or [])
        annotations = metadata.pop("annotations", None) or {}
        if annotations := {key: value for key, value in annotations.items() if not _CONTROLLER_ANNOTATION.match(key)}:
            metadata["annotations"] = annotations
        version = document.get("apiVersion", "")
        is_custom = "." in version and "k8s.io/" not in version
        if not (is_custom or has_status):
            document.pop("status", None)
        return {"object": document, "owners": owners}

    def _normalize(self, value: Json, key: str = "") -> Json:
        """Replace times and random names, and number the allocated values in the order of their first appearance."""
        if isinstance(value, dict):
            return {name: self._normalize(value[name], name) for name in sorted(value) if name != "resourceVersion"}
        if isinstance(value, list):
            return [self._normalize(item, key) for item in value]
        if key.endswith(("uid", "/credential-id")) and value:
            return "<uid>"
        if key.startswith("autoscaling.alpha.kubernetes.io/") and str(value).startswith(("{", "[")):
            return json.loads(value)  # the order of its keys has no meaning
        if key in ALLOCATED_FIELDS and value and value != "None":
            return self._aliases.setdefault(str(value), f"<allocated {len(self._aliases)}>")
        if not isinstance(value, str):
            return value
        if key == "token" and value.startswith(_SIGNED_TOKEN):
            return "<token>"
        if _TIME_FIELD.search(key) and value[:4] > _LAST_YEAR_IN_MANIFESTS:
            return "<time>"
        return re.sub(r"kube-api-access-\w{5}", "kube-api-access", value)


def _old_version(review: Json) -> str:
    return lookup(review, ["request", "oldObject", "metadata", "resourceVersion"])


def refused_expressions(response: Response) -> set[int]:
    """Return the indexes of the validations for which a policy was refused."""
    return {int(index) for index in re.findall(r"validations\[(\d+)\]", json.dumps(response.body.get("details")))}


def _expression_values(step: Step, response: Response) -> dict[str, str]:
    """Read the value of each expression from the policy's warnings, which end with `#INDEX=VALUE`."""
    values = {}
    for warning in response.warnings:
        if match := re.search(r'#(\d+)=(.*)"$', warning):
            values[int(match[1])] = match[2].replace('\\"', '"')
    return {expression: values.get(index, "error") for index, expression in enumerate(step.expressions)}


def refusal(response: Response) -> Json:
    causes = (response.body.get("details") or {}).get("causes") or ()
    return {
        "code": response.code,
        "reason": response.body.get("reason"),
        "causes": " ".join(sorted({cause.get("field", "") for cause in causes})),
        "message": response.body.get("message", ""),
    }


def _table(table: Json) -> Json:
    columns = {}
    for position, column in enumerate(table["columnDefinitions"]):
        columns[column["name"]] = {"position": position} | {key: column[key] for key in ("type", "format", "priority")}
    names = [column["name"] for column in table["columnDefinitions"]]
    rows = [dict(zip(names, map(_cell, row["cells"]), strict=False)) for row in table["rows"] or ()]
    return {"columns": columns, "rows": rows}


def _cell(cell: Json) -> Json:
    """Replace ages, times and allocated values."""
    if not isinstance(cell, str):
        return cell
    cell = re.sub(r"^(\d+[smh])+$|^20\d\d-\d\d-\d\dT[\d:]+Z$", "<time>", cell)
    cell = re.sub(r"^10\.96\.\d+\.\d+$", "<clusterIP>", cell)
    cell = re.sub(r"(?<=controller-uid=)[0-9a-f-]+", "<uid>", cell)
    return re.sub(r":3\d{4}/", ":<nodePort>/", cell)


def _page(page: Json) -> Json:
    return {
        "items": " ".join(map(_identity, page["items"] or ())),
        "more": bool(page["metadata"].get("continue")),
        "remaining": page["metadata"].get("remainingItemCount"),
    }


def _identity(item: Json) -> str:
    metadata = item.get("metadata", {})
    labels = json.dumps(metadata.get("labels", {}), sort_keys=True)
    return f"{metadata.get('name')}{labels}{' terminating' if 'deletionTimestamp' in metadata else ''}"


def _event(event: Json) -> str:
    if "type" not in event:  # the server took the request for a list
        return f"{event.get('kind')} {' '.join(map(_identity, event.get('items') or ()))}"
    if event["type"] == "ERROR":
        return f"ERROR {event['object'].get('code')}"
    if event["type"] == "BOOKMARK":  # only the bookmark that ends the initial events is promised
        return "BOOKMARK" if event["object"]["metadata"].get("annotations") else ""
    return f"{event['type']} {_identity(event['object'])}"


def _owners(managed_fields: list[Json]) -> Json:
    """Return the fields that each of the sequence's field managers owns."""
    owners = {}
    for entry in managed_fields:
        if not _OUR_MANAGERS.match(entry.get("manager", "")):
            continue
        fields = {}
        for path, children in walk(entry.get("fieldsV1", {})):
            if not children:
                field = re.sub(r'(?<=kube-api-access)-\w{5}|(?<=uid":")[^"]*', "", "/".join(path))
                fields[field.removesuffix("/.").replace("f:", "")] = True
        for field in list(fields):
            prefix, _, annotation = field.partition("metadata/annotations")
            if not prefix and (not annotation or _CONTROLLER_ANNOTATION.match(annotation[1:])):
                del fields[field]  # a controller may have written it first
        parts = (entry.get(key) for key in ("manager", "operation", "apiVersion", "subresource"))
        owners[" ".join(filter(None, parts))] = fields
    return owners
