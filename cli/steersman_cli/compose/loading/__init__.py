"""Reads a Compose project from its files. Start with `project`."""
