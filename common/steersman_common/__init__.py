"""Rules that more than one of our programs needs. Not a public API."""
