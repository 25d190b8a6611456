"""Prometheus and Grafana for a cluster: their configuration, and the commands that install them.

PYTEST_DONT_REWRITE: we ship a pytest plug-in, so pytest would warn if this is imported before it starts.
"""
