"""The programs in the SDK's guide and README."""

from tests.support.manual import BLOCK, ROOT, blocks

_BLOCKS = [*blocks("docs/guides/python-sdk.md"), *blocks("sdk/README.md")]
EXAMPLES = [block.text for block in _BLOCKS if block.language == "python" and block.rule != "file"]
MANIFEST = next(block.text for block in _BLOCKS if block.language == "yaml")


def example_under(guide: str, heading: str) -> str:
    """Return the first Python program below a heading of a guide."""
    _, section = (ROOT / f"docs/guides/{guide}.md").read_text().split(f"\n## {heading}\n")
    return next(block["text"] for block in BLOCK.finditer(section) if block["language"] == "python")
