"""Encrypts pod traffic between nodes with WireGuard. `rotation.py` explains the design."""
