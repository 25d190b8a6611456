"""Which empty fields each server sends, for every kind."""
