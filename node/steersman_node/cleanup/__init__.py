"""Garbage collection on a node: orphaned containers, directories and links, and unused images."""
