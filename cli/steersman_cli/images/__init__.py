"""Builds images, and copies them between archives and registries."""
