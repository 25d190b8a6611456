"""Runs `steer package` with the Python package helm-python-sdk, as Steersman 0.3 did.

This directory exists only so that an installation with that package and without Helm 4 keeps working, also offline. Add no
features here. `fallback.py` is the entry point.
"""
