"""Goes on a server's PYTHONPATH to make its disk slow."""
