"""The site's build fails on broken links. `./check lint` builds the real manual."""

import shutil
import subprocess
import sys

import pytest

from tests.support.manual import ROOT

VALID_LINKS = "[a](../README.md#the---offline-flag) [b](../scripts/site_hooks.py) [c](../scripts)"


@pytest.mark.parametrize(
    ("page", "text", "error"),
    [
        ("docs/guide.md", VALID_LINKS, None),
        ("docs/guide.md", "[a](../scripts/gone.py)", "gone.py"),
        ("CHANGELOG.md", "[a](docs/guide.md#gone)", "#gone"),
        ("docs/unlisted.md", "# Not in the index", "unlisted.md"),
    ],
)
def test_the_site_builds_only_with_valid_links_and_a_complete_index(tmp_path, page, text, error):
    for directory in ("docs", "scripts"):
        (tmp_path / directory).mkdir()
    for name in ("mkdocs.yml", "scripts/site_hooks.py"):
        shutil.copy(ROOT / name, tmp_path / name)
    pages = {
        "README.md": "# The `--offline` flag",
        "docs/README.md": "# Contents\n## Guides\n| [Guide](guide.md) |",
        "docs/guide.md": "# Guide",
    }
    for name, content in (pages | {page: text}).items():
        (tmp_path / name).write_text(content)

    command = [sys.executable, "-m", "mkdocs", "build"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)

    assert result.returncode == (1 if error else 0), result.stderr
    if error:
        assert error in result.stderr
    else:
        assert "--offline" in (tmp_path / "build/site/search/search_index.json").read_text()
        assert (tmp_path / "build/site/scripts/site_hooks.py.txt").exists()
