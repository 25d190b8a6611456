"""The OCI runtime spec and the isolation that it describes: namespaces, cgroups, users, devices and seccomp."""
