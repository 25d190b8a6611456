"""The namespace `shop` of a test cluster, as a colleague changes it and as a browser shows it."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from playwright.sync_api import Browser, Locator, Page

from steersman.document import Document
from steersman.testing import Cluster
from tests.interruptions import run
from tests.support.browser import record_faults, steer_ui
from tests.support.patience import PATIENCE_S, wait_until

WEB = "object/apps/v1/deployments/shop/web"
SETTINGS = "object/core/v1/configmaps/shop/settings"
DEPLOY = "create deployment web --image=good --replicas=2"
CONFIGURE = "create configmap settings --from-literal=a=1 --from-literal=b=1"


class Dashboards:
    """One `steer ui` for each user. Its URL signs in only once, so later pages get the first page's session."""

    def __init__(self, kubeconfig: Path, processes: ExitStack) -> None:
        self._kubeconfig = kubeconfig
        self._processes = processes
        self._sessions: dict[str, tuple[str, str]] = {}

    def open(self, page: Page, user: str) -> None:
        if user in self._sessions:
            url, storage = self._sessions[user]
            page.add_init_script(f"for (const entry of {storage}) sessionStorage.setItem(...entry)")
        else:
            url = self._processes.enter_context(steer_ui(self._kubeconfig, *(["--as", user] if user else [])))
        page.goto(url)
        page.get_by_role("navigation", name="Views").wait_for()
        storage = page.evaluate("JSON.stringify(['key', 'about'].map((name) => [name, sessionStorage.getItem(name)]))")
        self._sessions[user] = url.partition("#")[0], storage


@dataclass
class Shop:
    cluster: Cluster
    folder: Path
    browser: Browser
    dashboards: Dashboards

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
    def page(self, user: str = "") -> Iterator[Page]:
        """Yield a page that is signed in, and check that it had no faults."""
        faults: list[str] = []
        with self.browser.new_context() as context:
            context.set_default_timeout(PATIENCE_S * 1000)
            page = context.new_page()
            record_faults(page, faults)
            try:
                self.dashboards.open(page, user)
                yield page
            finally:
                print(faults, page.url, page.locator("body").inner_text())  # for the report of a failure
        assert not faults


def go(page: Page, address: str) -> None:
    page.evaluate("address => { location.hash = `#/${address}` }", address)


def button(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("button", name=name, exact=True)


def link(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("link", name=name, exact=True)
