"""Parses and formats text: names, durations, JSON, JSONPath, shell commands and terminal output."""
