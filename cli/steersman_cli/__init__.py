"""The `steer` command. `commands` parses arguments and prints, and the packages beside it do the work. Not a public API.

PYTEST_DONT_REWRITE: we ship a pytest plug-in, so pytest would warn if this is imported before it starts.
"""
