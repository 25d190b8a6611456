"""Reads Dockerfiles, and rewrites them for builders that lack a feature."""
