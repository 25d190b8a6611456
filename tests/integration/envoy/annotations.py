"""Lists the annotations of ingress-nginx that the translation reads, so that tests cover a new one unasked."""

from __future__ import annotations

import pytest

from steersman_control.ingress.nginx.annotations import settings_of
from steersman_control.ingress.nginx.values import Annotations
from tests.unit.control.ingress.asking import ingress, rule

# With these, every other annotation has an effect.
ENABLING = {
    "affinity": "cookie",
    "enable_cors": "true",
    "backend_protocol": "HTTPS",
    "limit_rps": "1",
    "canary_by_header": "x",
    "canary_weight": "1",
    "auth_type": "basic",
    "auth_secret": "users",
    "auth_url": "http://web.default.svc/",
}


def supported() -> list[str]:
    """The annotations that the translation asks for."""
    names: set[str] = set()
    raw = Annotations.raw
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Annotations, "raw", lambda self, name: names.add(name) or raw(self, name))
        for values in (ENABLING, {"canary": "true"}):
            settings_of(ingress(rule("/"), **values))
    return sorted(names)
