"""The programs in the SDK's guide and README."""

from tests.manual import blocks

_BLOCKS = [*blocks("docs/guides/python-sdk.md"), *blocks("sdk/README.md")]
EXAMPLES = [block.text for block in _BLOCKS if block.language == "python"]
MANIFEST = next(block.text for block in _BLOCKS if block.language == "yaml")
