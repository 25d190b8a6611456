"""A module with `needs("guest")` is skipped everywhere else, so a guest must run it."""

from tests.vm import kernel
from tests.vm.cache import ROOT


def test_every_module_that_needs_a_guest_gets_one() -> None:
    modules = [path for path in ROOT.glob("tests/**/test_*.py") if not path.is_relative_to(ROOT / "tests/unit")]
    names = {str(path.relative_to(ROOT)) for path in modules if 'needs("guest")' in path.read_text()}
    assert names
    assert names <= {*kernel.FEATURES, kernel.SELINUX, kernel.WIREGUARD, *kernel.LAYOUTS.values()}
