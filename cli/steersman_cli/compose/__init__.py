"""Converts Docker Compose projects to Kubernetes objects, and runs them.

    loading/      reads a project with Docker's own docker-compose: interpolation, .env, extends, include, profiles
    conversion/   converts it to objects, and reports unsupported keys
    intake/       checks and copies the data that a project has before its claims exist
    releases/     applies those objects to a cluster, and reads and removes what runs there

A project is a namespace, so its services find each other by their names. The agent carries out the settings that
Kubernetes has no field for: see `steersman_common.pods.containeroptions`.

Small differences from Docker, which get no warning:

- A failed `post_start` hook stops the container. Docker fails `up`, and keeps the container running. Several hooks, and
  a hook's `working_dir` and `environment`, need `/bin/sh` and `env` in the image.
- `PROJECT-SERVICE-N` resolves only for a service's single container, not for each replica. The default host name is the
  pod's name.
- An empty volume with `driver_opts` or `subpath` is not filled from the image.
- A service with `platform` runs only on nodes of that architecture. Docker emulates other architectures.
- `ulimits` are lowered to containerd's hard limits.
"""
