"""Builds images with Docker, Podman or buildah. `builders` is the entry point."""
