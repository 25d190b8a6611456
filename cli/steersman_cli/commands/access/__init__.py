"""Commands for credentials and permissions."""
