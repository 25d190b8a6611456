"""Values derived from a pod's spec: resource limits, the files in /etc, and the objects that it refers to."""
