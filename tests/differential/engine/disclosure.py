"""Observes what a caller was allowed and shown, and recognizes when Steersman gives more than Kubernetes.

The objects of these areas contain markers. A marker counts as shown wherever the reply has it, also in an error or a
warning. So the replies of REST and gRPC can be compared, although they have different forms.

In `role`, `account`, `node` and `informer`, some requests reach the member over gRPC, while Kubernetes gets them over
REST. The tester compares the status code, and which objects the reply shows. Over gRPC, a deletion, an eviction or a
binding may show the object to a caller who may get it.

A difference is *excess access* if Steersman allows a request that Kubernetes refuses, shows a further object, or
reveals whether a forbidden object exists. The report lists these first, and counts them in their own column. Only an
entry with `excess = true` can accept one, and it must name its requests, and a documented difference or a change since
Kubernetes 1.34.
"""

from __future__ import annotations

import json
import re

from tests.differential.engine.client import Response
from tests.differential.engine.documents import ABSENT, Json, lookup
from tests.differential.engine.steps import Step

DENIED = (401, 403)
_REVEAL_EXISTENCE = (404, 409)
_ABOUT_FORM = (405, 406, 415)
_UNKNOWN_PATH = re.compile("could not find the requested resource|404 page not found|doesn't have a resource type")
_MARKER = re.compile(r"private-[a-z]+-[a-z]+")


def marker(resource: str, name: str) -> str:
    return f"private-{resource}-{re.sub('[^a-z]', '', name) or 'id'}"


def observe(step: Step, response: Response) -> Json:
    """Observe the verdict and what was shown. gRPC has only one code for success."""
    shown = dict.fromkeys(_MARKER.findall(json.dumps([response.body, response.warnings])), True)
    if not response.ok:
        return {"code": response.code, "shown": shown, "message": response.body.get("message", "")}
    if step.verb in ("open", "see"):
        return {"code": 200, "shown": shown, "watched": {key: response.body.get(key) for key in ("apiVersion", "spec")}}
    if step.verb != "watch":
        shown |= dict.fromkeys(_granted(response.body), True)
    return {"code": 200, "shown": shown}


def _granted(body: Json) -> list[str]:
    """Return what a review or a token request grants."""
    status = body.get("status")
    if not isinstance(status, dict):
        return []
    user = status.get("userInfo") or status.get("user") or {}
    granted = [key for key in ("allowed", "authenticated", "token") if status.get(key)]
    granted += [f"group {group}" for group in user.get("groups", ())]
    if (name := lookup(user, ["username"])) != ABSENT:
        granted.append(f"user {name}")
    return granted


def is_excess(step: Step, field: str, kubernetes: Json, steersman: Json) -> bool:
    """Return whether the difference in a field of these observations means that Steersman allowed or showed more."""
    if not step.caller and step.observe != "access":
        return False
    if field != ".code":
        return field.startswith(".shown") and field.removeprefix(".shown.") not in kubernetes.get("shown", ())
    if steersman["code"] < 300:
        return kubernetes["code"] >= 400 and not _is_about_form(kubernetes)
    return kubernetes["code"] in DENIED and steersman["code"] in _REVEAL_EXISTENCE and not _is_about_form(steersman)


def _is_about_form(refusal: Json) -> bool:
    return refusal["code"] in _ABOUT_FORM or (refusal["code"] == 404 and bool(_UNKNOWN_PATH.search(refusal["message"])))
