"""Commands for images, Compose files and Helm charts."""
