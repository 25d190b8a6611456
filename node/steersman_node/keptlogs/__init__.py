"""Keeps the end of deleted pods' logs."""
