"""The namespace `shop` of a test cluster, as a colleague changes it and as a browser shows it."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from playwright.sync_api import Locator, Page

from steersman.document import Document
from steersman.testing import Cluster
from tests.interruptions import run
from tests.support.browser import new_page, steer_ui
from tests.support.patience import wait_until

WEB = "object/apps/v1/deployments/shop/web"
SETTINGS = "object/core/v1/configmaps/shop/settings"


@dataclass
class Shop:
    cluster: Cluster
    folder: Path

    def steer(self, *commands: str) -> None:
        """Run commands as the administrator. `{folder}` is the test's directory."""
        for command in commands:
            words = ["--config", str(self.cluster.kubeconfig), "-n", "shop"]
            result = run([*words, *shlex.split(command.replace("{folder}", str(self.folder)))], {})
            assert result.status == 0, result.output

    def write(self, name: str, document: Document) -> None:
        (self.folder / name).write_text(json.dumps(document))

    def get(self, kind: str, name: str) -> Any:
        return self.cluster.client.get(kind, name, "shop")

    def pods(self) -> list[Document]:
        return list(self.cluster.client.list("pods", "shop").items)

    def settle(self) -> None:
        """Wait until every Deployment is rolled out, and no pod is starting or stopping."""

        def is_settled() -> bool:
            for deployment in self.cluster.client.list("deployments", "shop").items:
                status = deployment.get("status", {})
                counts = {status.get("replicas", 0), status.get("updatedReplicas", 0), deployment["spec"]["replicas"]}
                if len(counts) > 1 or status.get("observedGeneration") != deployment["metadata"]["generation"]:
                    return False
            pods = self.pods()
            is_stopping = any("deletionTimestamp" in pod["metadata"] for pod in pods)
            return not is_stopping and all(pod["status"]["phase"] != "Pending" for pod in pods)

        wait_until(is_settled, "the namespace has settled")

    @contextmanager
    def browser(self, user: str = "") -> Iterator[Page]:
        with steer_ui(self.cluster.kubeconfig, *(["--as", user] if user else [])) as url, new_page() as page:
            page.goto(url)
            page.get_by_role("navigation", name="Views").wait_for()
            yield page


def go(page: Page, address: str) -> None:
    page.evaluate("address => { location.hash = `#/${address}` }", address)


def button(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("button", name=name, exact=True)


def link(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("link", name=name, exact=True)
