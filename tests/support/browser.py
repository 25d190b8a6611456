"""How tests start Chromium and the dashboard."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from tests.support.patience import PATIENCE_S

AXE: Final = Path(__file__).parents[2] / ".tools/axe-core/node_modules/axe-core/axe.min.js"
# For a page that has evaluated AXE.
SERIOUS_VIOLATIONS: Final = """async () => (await axe.run({ resultTypes: ['violations'] })).violations
    .filter(({ impact }) => impact === 'serious' || impact === 'critical')
    .map(({ id, nodes }) => `${id}: ${nodes[0].target}`)"""
# The texts of a page that their box cuts off, or that run over its edge. Code may scroll sideways.
CUT_TEXTS: Final = """() => [...document.querySelectorAll('main :not(pre, pre *, svg *, textarea, select)')]
    .filter((box) => box.clientWidth > 0 && box.scrollWidth > box.clientWidth + 1 && box.innerText)
    .filter((box) => !box.querySelector(':scope > .table, :scope > .problem-row'))  // these reach into a card's padding
    .map((box) => box.innerText.slice(0, 80))"""
LAUNCH: Final[dict[str, Any]] = {
    "executable_path": shutil.which("chromium"),
    "args": [
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-gpu",
        "--disable-quic",
        "--disable-sync",
    ],
}


@contextmanager
def steer_ui(config: Path, *flags: str) -> Iterator[str]:
    """Run `steer ui`, and yield the URL that it prints."""
    arguments = ["--config", str(config), *flags, "ui", "--port", "0", "--no-open", "-o", "json"]
    with subprocess.Popen([sys.executable, "-m", "steersman_cli", *arguments], stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout is not None
            yield json.loads(process.stdout.readline())["url"]
        finally:
            process.terminate()


@contextmanager
def new_page() -> Iterator[Any]:
    """Yield a page of a new browser, and check that the page had no faults."""
    from playwright.sync_api import sync_playwright

    faults: list[str] = []
    with sync_playwright() as playwright, playwright.chromium.launch(**LAUNCH) as browser:
        page = browser.new_page()
        page.set_default_timeout(PATIENCE_S * 1000)
        record_faults(page, faults)
        yield page
    assert not faults


def record_faults(page: Any, faults: list[str]) -> None:
    """Collect a page's uncaught errors, its violations of the content security policy, and alerts from injected text."""
    page.on("dialog", lambda dialog: faults.append(dialog.message))
    page.on("pageerror", lambda error: faults.append(str(error)))
    page.on("console", lambda message: faults.append(message.text) if "Content Security" in message.text else None)
