"""Fills in `prometheus.yml.j2` for one version of Prometheus, as the Ansible role `monitoring` does."""

from __future__ import annotations

from pathlib import Path
from typing import Final

DIRECTORY: Final = Path(__file__).parent
ONLY_VERSION_3: Final = "# Prometheus 3: "  # comments out the settings that Prometheus 2 rejects


def render(interval: str, major_version: int) -> str:
    """The text of prometheus.yml."""
    text = (DIRECTORY / "prometheus.yml.j2").read_text().replace("{{ steersman_scrape_interval }}", interval)
    return text.replace(ONLY_VERSION_3, "") if major_version >= 3 else text
