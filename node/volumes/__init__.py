"""Pods' volumes: one module for each volume source, and `volumes`, which combines them."""
