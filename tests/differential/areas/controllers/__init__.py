"""Sequences for the controllers, on nodes that do not exist. After each change, both clusters settle."""
