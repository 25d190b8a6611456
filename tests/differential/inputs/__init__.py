"""The manifests that sequences start from, and random edits of them."""
