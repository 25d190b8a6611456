"""Controllers that delete objects: garbage collection, terminating namespaces, finished Jobs and old Events."""
