"""Applies a converted project to a cluster, and reads and removes what runs there. Start with `running`."""
