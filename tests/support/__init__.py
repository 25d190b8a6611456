"""Helpers that tests in several directories share. A helper for one directory lives in that directory."""
