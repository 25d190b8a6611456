"""The OCI runtime spec and its isolation: namespaces, cgroups, users, devices, seccomp, AppArmor and SELinux."""
