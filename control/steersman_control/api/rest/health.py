"""Health: /healthz, /livez, /readyz and single checks below them, as Kubernetes answers them."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Final
from urllib.parse import parse_qsl

from multidict import CIMultiDict

from steersman_control.api.requestinfo import unknown_path
from steersman_control.api.rest.responses import CACHE_CONTROL, Response

Check = Callable[[], Awaitable[str | None]]  # None: healthy; otherwise the problem
PATHS: Final = ("healthz", "livez", "readyz")


@dataclass(frozen=True)
class Checks:
    """The liveness and readiness checks, by name."""

    live: Mapping[str, Check]
    ready: Mapping[str, Check]


async def answer(path: str, query: str, checks: Checks) -> Response:
    """Return the response for a health path. Raises ApiError 404 for an unknown check."""
    name, _, single_check = path.strip("/").partition("/")
    available = checks.ready if name == "readyz" else checks.live
    if single_check:
        if single_check not in available:
            raise unknown_path()
        problem = await available[single_check]()
        return _text("ok" if problem is None else f"internal server error: {problem}\n", problem is None)
    parameters = parse_qsl(query, keep_blank_values=True)
    excluded = {check for key, value in parameters if key == "exclude" for check in value.split(",") if check}
    lines, healthy = [], True
    for check, run_check in available.items():
        if check in excluded:
            lines.append(f"[+]{check} excluded: ok")
            continue
        problem = await run_check()
        lines.append(f"[+]{check} ok" if problem is None else f"[-]{check} failed: {problem}")
        healthy = healthy and problem is None
    if unknown := sorted(excluded - available.keys()):
        lines.append(
            f"warn: some health checks cannot be excluded: no matches for {','.join(map(json.dumps, unknown))}"
        )
    lines.append(f"{name} check {'passed' if healthy else 'failed'}")
    verbose = not healthy or any(key == "verbose" for key, _ in parameters)
    return _text("\n".join(lines) + "\n" if verbose else "ok", healthy)


def _text(text: str, healthy: bool) -> Response:
    headers = {
        "Content-Type": "text/plain; charset=utf-8",
        "X-Content-Type-Options": "nosniff",
        "Cache-Control": CACHE_CONTROL,
    }
    return Response(text.encode(), CIMultiDict(headers), 200 if healthy else 500)
