"""Reads the cluster for one caller: objects, events and history at one revision, and live state from the nodes."""
