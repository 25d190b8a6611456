"""Labs: clusters on one machine.

PYTEST_DONT_REWRITE: we ship a pytest plug-in, so pytest would warn if this is imported before it starts.
"""
