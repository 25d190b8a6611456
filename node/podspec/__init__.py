"""Values derived from a pod's spec: environment variables, resource limits and the files in /etc."""
