"""Converts Docker Compose projects to Kubernetes objects, and runs them.

    project.py      a project, read by Docker's own docker-compose: interpolation, .env, extends, include, profiles
    _runner.py      runs docker-compose
    convert.py      converts a project to objects, and reports unsupported keys
    _keytable.py    every key of the specification: implemented, harmless to ignore, or refused
    _templates.py   warnings about Swarm's templates
    containers.py   a service's container
    storage.py      volumes, configs and secrets
    _imagevolumes.py  the VOLUME directories of images, which `_inspection.py` reads
    scheduling.py   the Docker Swarm keys below `deploy`
    networking.py   names and published ports
    _isolation.py   networks that keep services and projects apart
    _sharing.py     services in another service's network, IPC or PID namespace
    _hosts.py       the host names in `x-ports`, and `_publication.py` their state in the cluster
    _pinning.py     ties a release's pods to its own images, configs and secrets
    _waiting.py     waits for the conditions of `depends_on`
    _rollback.py    `failure_action: rollback`
    _ownership.py   which objects `up` has made
    running.py      `up`: which services start or are replaced, and when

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
