"""A cluster's identity, and the versions and addresses of its hosts."""
