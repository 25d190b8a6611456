"""Commands that explain a cluster, such as why, whatif, history and undo."""
