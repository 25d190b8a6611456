"""Container images: their names, their files, and the registries that hold them."""
