"""Rules that more than one of our programs needs. Not a public API.

PYTEST_DONT_REWRITE: we ship a pytest plug-in, so pytest would warn if this is imported before it starts.
"""
