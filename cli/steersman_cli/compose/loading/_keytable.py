"""Classifies every key of the Compose specification. This is one table, so it is longer than other modules.

A key is refused if ignoring it can expose something, lose something or keep the service from working. A key that is
missing here, because a newer docker-compose has added it, is refused too. A test compares the table with the schema.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Literal, NamedTuple

if TYPE_CHECKING:  # `compose config` starts sooner without the views of pods
    from steersman_common.pods.containeroptions import NamespaceKind

# The keys with which a service can join a namespace of another service.
NAMESPACE_KEYS: Final[dict[NamespaceKind, str]] = {"network": "network_mode", "ipc": "ipc", "pid": "pid"}


class Rule(NamedTuple):
    """What happens to a key. A refusal also covers the key's sub-keys.

    Attributes:
        reason: the text of the warning or error. A harmless key without a reason gets no warning.
        allowed: the values of a refused key that describe what happens anyway.
    """

    verdict: Literal["implemented", "harmless", "refused"]
    reason: str = ""
    allowed: tuple[str, ...] = ()


def _harmless(reason: str) -> Rule:
    return Rule("harmless", reason)


def _refused(reason: str, allowed: tuple[str, ...] = ()) -> Rule:
    return Rule("refused", reason, allowed)


IMPLEMENTED: Final = Rule("implemented")
BY_VALUE: Final = Rule("implemented")  # the key's converter refuses the values and options that it does not implement
INERT: Final = Rule("harmless")  # it changes nothing for a container, or its parent key has the warning
UNKNOWN: Final = _refused("this version of steer does not know the key")

# `*` stands for a name that the user chooses. The items of a list have the list's path.
KEYS: Final[dict[str, Rule]] = {
    # The project. docker-compose resolves `include` and `extends`, and reads the env and label files.
    "configs": IMPLEMENTED,
    "include": IMPLEMENTED,
    "include.env_file": IMPLEMENTED,
    "include.path": IMPLEMENTED,
    "include.project_directory": IMPLEMENTED,
    "jobs": IMPLEMENTED,
    "models": _harmless("Docker Model Runner is not available"),
    "models.*.context_size": INERT,
    "models.*.model": INERT,
    "models.*.name": INERT,
    "models.*.runtime_flags": INERT,
    "name": IMPLEMENTED,
    "networks": IMPLEMENTED,
    "secrets": IMPLEMENTED,
    "services": IMPLEMENTED,
    "version": INERT,
    "volumes": IMPLEMENTED,
    # Configs and secrets
    "configs.*.content": IMPLEMENTED,
    "configs.*.environment": IMPLEMENTED,
    "configs.*.external": IMPLEMENTED,
    "configs.*.external.name": IMPLEMENTED,
    "configs.*.file": IMPLEMENTED,
    "configs.*.labels": INERT,
    "configs.*.name": IMPLEMENTED,
    "configs.*.template_driver": _refused("the file is mounted without expanding the template"),
    "secrets.*.content": IMPLEMENTED,  # not in the specification: `project.load` puts the variable's value there
    "secrets.*.driver": _refused("secret plug-ins are not supported: use `file`, `environment` or `external`"),
    "secrets.*.driver_opts": _refused("secret plug-ins are not supported: use `file`, `environment` or `external`"),
    "secrets.*.environment": IMPLEMENTED,
    "secrets.*.external": IMPLEMENTED,
    "secrets.*.external.name": IMPLEMENTED,
    "secrets.*.file": IMPLEMENTED,
    "secrets.*.labels": INERT,
    "secrets.*.name": IMPLEMENTED,
    "secrets.*.template_driver": _refused("the file is mounted without expanding the template"),
    # Networks
    "networks.*.attachable": INERT,
    "networks.*.driver": _refused("all services use the cluster's pod network", allowed=("bridge", "overlay")),
    "networks.*.driver_opts": BY_VALUE,
    "networks.*.enable_ipv4": _refused("services get the addresses of the cluster's IP families", allowed=("True",)),
    "networks.*.enable_ipv6": _harmless("services get the addresses of the cluster's IP families"),
    "networks.*.external": IMPLEMENTED,
    "networks.*.external.name": IMPLEMENTED,
    "networks.*.internal": IMPLEMENTED,
    "networks.*.ipam": IMPLEMENTED,
    "networks.*.ipam.config": _harmless("services get addresses from the cluster's pod range"),
    "networks.*.ipam.config.aux_addresses": INERT,
    "networks.*.ipam.config.gateway": INERT,
    "networks.*.ipam.config.ip_range": INERT,
    "networks.*.ipam.config.subnet": INERT,
    "networks.*.ipam.driver": _refused("services get addresses from the cluster's pod range", allowed=("default",)),
    "networks.*.ipam.options": _harmless("services get addresses from the cluster's pod range"),
    "networks.*.labels": INERT,
    "networks.*.name": BY_VALUE,
    # Volumes
    "volumes.*.driver": BY_VALUE,
    "volumes.*.driver_opts": BY_VALUE,
    "volumes.*.external": IMPLEMENTED,
    "volumes.*.external.name": IMPLEMENTED,
    "volumes.*.labels": INERT,
    "volumes.*.name": IMPLEMENTED,
    # A service's process
    "services.*.annotations": IMPLEMENTED,
    "services.*.attach": IMPLEMENTED,
    "services.*.command": IMPLEMENTED,
    "services.*.container_name": IMPLEMENTED,
    "services.*.entrypoint": IMPLEMENTED,
    "services.*.env_file": IMPLEMENTED,
    "services.*.env_file.format": IMPLEMENTED,
    "services.*.env_file.path": IMPLEMENTED,
    "services.*.env_file.required": IMPLEMENTED,
    "services.*.environment": IMPLEMENTED,
    "services.*.extends": IMPLEMENTED,
    "services.*.extends.file": IMPLEMENTED,
    "services.*.extends.service": IMPLEMENTED,
    "services.*.image": IMPLEMENTED,
    "services.*.init": IMPLEMENTED,
    "services.*.label_file": IMPLEMENTED,
    "services.*.labels": IMPLEMENTED,
    "services.*.logging": IMPLEMENTED,
    "services.*.logging.driver": _refused(
        "the log is stored on the node, and is sent nowhere else", allowed=("json-file", "local", "journald")
    ),
    "services.*.logging.options": _harmless("the node rotates the log by its own settings"),
    "services.*.models": _refused("Docker Model Runner is not available"),
    "services.*.platform": IMPLEMENTED,
    "services.*.profiles": IMPLEMENTED,
    "services.*.provider": _refused("provider plug-ins are not run"),
    "services.*.pull_policy": IMPLEMENTED,
    "services.*.pull_refresh_after": _harmless("images are not refreshed on a schedule: run `steer compose pull`"),
    "services.*.stdin_open": IMPLEMENTED,
    "services.*.tty": IMPLEMENTED,
    "services.*.working_dir": IMPLEMENTED,
    # A service's lifecycle
    "services.*.depends_on": IMPLEMENTED,
    "services.*.depends_on.*.condition": IMPLEMENTED,
    "services.*.depends_on.*.required": IMPLEMENTED,
    "services.*.depends_on.*.restart": IMPLEMENTED,
    "services.*.healthcheck": IMPLEMENTED,
    "services.*.healthcheck.disable": IMPLEMENTED,
    "services.*.healthcheck.interval": IMPLEMENTED,
    "services.*.healthcheck.retries": IMPLEMENTED,
    "services.*.healthcheck.start_interval": IMPLEMENTED,
    "services.*.healthcheck.start_period": IMPLEMENTED,
    "services.*.healthcheck.test": IMPLEMENTED,
    "services.*.healthcheck.timeout": IMPLEMENTED,
    "services.*.post_start": IMPLEMENTED,
    "services.*.post_start.command": IMPLEMENTED,
    "services.*.post_start.environment": IMPLEMENTED,
    "services.*.post_start.privileged": BY_VALUE,
    "services.*.post_start.user": BY_VALUE,
    "services.*.post_start.working_dir": IMPLEMENTED,
    "services.*.pre_start": IMPLEMENTED,
    "services.*.pre_stop": IMPLEMENTED,
    "services.*.pre_stop.command": IMPLEMENTED,
    "services.*.pre_stop.environment": IMPLEMENTED,
    "services.*.pre_stop.privileged": BY_VALUE,
    "services.*.pre_stop.user": BY_VALUE,
    "services.*.pre_stop.working_dir": IMPLEMENTED,
    "services.*.restart": IMPLEMENTED,
    "services.*.scale": IMPLEMENTED,
    "services.*.stop_grace_period": IMPLEMENTED,
    "services.*.stop_signal": BY_VALUE,
    # Steps and jobs. `_derived` turns them into services, so their other keys are those of a service.
    "services.*.per_replica": _refused("as with Docker, a step can only run once for the whole service"),
    "services.*.triggers": IMPLEMENTED,
    "services.*.triggers.manual": IMPLEMENTED,
    "services.*.triggers.schedule": BY_VALUE,
    "services.*.triggers.schedule.concurrency": BY_VALUE,
    "services.*.triggers.schedule.cron": IMPLEMENTED,
    "services.*.triggers.schedule.missed_fires": IMPLEMENTED,
    "services.*.triggers.schedule.timezone": IMPLEMENTED,
    # A service's privileges and namespaces
    "services.*.cap_add": IMPLEMENTED,
    "services.*.cap_drop": IMPLEMENTED,
    "services.*.cgroup": _refused("the container sees only its own cgroup", allowed=("private",)),
    "services.*.credential_spec": _refused("it needs Windows containers"),
    "services.*.device_cgroup_rules": _refused(
        "only /dev/net/tun and GPUs can be passed to a container that is not privileged"
    ),
    "services.*.devices": BY_VALUE,
    "services.*.devices.permissions": BY_VALUE,
    "services.*.devices.source": BY_VALUE,
    "services.*.devices.target": BY_VALUE,
    "services.*.gpus": BY_VALUE,
    "services.*.gpus.capabilities": IMPLEMENTED,
    "services.*.gpus.count": IMPLEMENTED,
    "services.*.gpus.device_ids": IMPLEMENTED,
    "services.*.gpus.driver": BY_VALUE,
    "services.*.gpus.options": _refused("options of GPU drivers are not supported"),
    "services.*.group_add": BY_VALUE,
    "services.*.ipc": BY_VALUE,
    "services.*.isolation": _refused("containers are isolated as Linux processes", allowed=("default", "process")),
    "services.*.pid": BY_VALUE,
    "services.*.privileged": IMPLEMENTED,
    "services.*.read_only": IMPLEMENTED,
    "services.*.runtime": BY_VALUE,
    "services.*.security_opt": BY_VALUE,
    "services.*.sysctls": BY_VALUE,
    "services.*.use_api_socket": _refused("no Docker Engine runs these containers"),
    "services.*.user": IMPLEMENTED,
    "services.*.userns_mode": _refused("user IDs are not mapped", allowed=("host",)),
    "services.*.uts": BY_VALUE,
    # A service's resources
    "services.*.blkio_config": IMPLEMENTED,
    "services.*.blkio_config.device_read_bps": _refused("disk transfers are not limited"),
    "services.*.blkio_config.device_read_iops": _refused("disk transfers are not limited"),
    "services.*.blkio_config.device_write_bps": _refused("disk transfers are not limited"),
    "services.*.blkio_config.device_write_iops": _refused("disk transfers are not limited"),
    "services.*.blkio_config.weight": _harmless("all containers have the same disk priority"),
    "services.*.blkio_config.weight_device": _harmless("all containers have the same disk priority"),
    "services.*.blkio_config.weight_device.path": INERT,
    "services.*.blkio_config.weight_device.weight": INERT,
    "services.*.cgroup_parent": _refused(
        "the container runs in its pod's cgroup, without that cgroup's limits: use `cpus` and `mem_limit`"
    ),
    "services.*.cpu_count": _harmless("it applies only to Windows containers"),
    "services.*.cpu_percent": _harmless("it applies only to Windows containers"),
    "services.*.cpu_period": IMPLEMENTED,
    "services.*.cpu_quota": IMPLEMENTED,
    "services.*.cpu_rt_period": _refused("real-time scheduling is not supported"),
    "services.*.cpu_rt_runtime": _refused("real-time scheduling is not supported"),
    "services.*.cpu_shares": _harmless(
        "busy containers share the CPUs in proportion to `deploy.resources.reservations.cpus`"
    ),
    "services.*.cpus": IMPLEMENTED,
    "services.*.cpuset": _refused("the container can use all CPUs: limit it with `cpus`"),
    "services.*.mem_limit": IMPLEMENTED,
    "services.*.mem_reservation": IMPLEMENTED,
    "services.*.mem_swappiness": _harmless("the node decides whether containers swap"),
    "services.*.memswap_limit": _harmless("the node decides whether containers swap"),
    "services.*.oom_kill_disable": _harmless(
        "a container that exceeds its memory limit is killed, as with Docker on cgroup v2"
    ),
    "services.*.oom_score_adj": _harmless("the order of out-of-memory kills follows `mem_reservation`"),
    "services.*.pids_limit": IMPLEMENTED,
    "services.*.shm_size": IMPLEMENTED,
    "services.*.storage_opt": _refused("the size of the container's file system is not limited"),
    "services.*.ulimits": BY_VALUE,
    "services.*.ulimits.*.hard": IMPLEMENTED,
    "services.*.ulimits.*.soft": IMPLEMENTED,
    # A service's network
    "services.*.dns": BY_VALUE,
    "services.*.dns_opt": IMPLEMENTED,
    "services.*.dns_search": IMPLEMENTED,
    "services.*.domainname": _refused("the container has no domain name: write the full name in `hostname`"),
    "services.*.expose": IMPLEMENTED,
    "services.*.external_links": _refused(
        "only the project's services can be linked: put both on a shared network, with `aliases`"
    ),
    "services.*.extra_hosts": IMPLEMENTED,
    "services.*.hostname": IMPLEMENTED,
    "services.*.links": IMPLEMENTED,
    "services.*.mac_address": _refused("the MAC address follows from the pod's IP address"),
    "services.*.network_mode": BY_VALUE,
    "services.*.networks": IMPLEMENTED,
    "services.*.networks.*.aliases": IMPLEMENTED,
    "services.*.networks.*.driver_opts": _refused("options of network drivers are not supported"),
    "services.*.networks.*.gw_priority": _harmless("the container has one interface for all its networks"),
    "services.*.networks.*.interface_name": _refused(
        "the container has one interface, eth0, for all its networks", allowed=("eth0",)
    ),
    "services.*.networks.*.ipv4_address": _refused("the service gets a new address at each start: use its name"),
    "services.*.networks.*.ipv6_address": _refused("the service gets a new address at each start: use its name"),
    "services.*.networks.*.link_local_ips": _refused("the service gets a new address at each start: use its name"),
    "services.*.networks.*.mac_address": _refused("the MAC address follows from the pod's IP address"),
    "services.*.networks.*.priority": _harmless("the container has one interface for all its networks"),
    "services.*.ports": IMPLEMENTED,
    "services.*.ports.app_protocol": INERT,
    "services.*.ports.host_ip": BY_VALUE,
    "services.*.ports.mode": INERT,
    "services.*.ports.name": INERT,
    "services.*.ports.protocol": IMPLEMENTED,
    "services.*.ports.published": IMPLEMENTED,
    "services.*.ports.target": IMPLEMENTED,
    # A service's files
    "services.*.configs": IMPLEMENTED,
    "services.*.configs.gid": BY_VALUE,
    "services.*.configs.mode": IMPLEMENTED,
    "services.*.configs.source": IMPLEMENTED,
    "services.*.configs.target": IMPLEMENTED,
    "services.*.configs.uid": BY_VALUE,
    "services.*.secrets": IMPLEMENTED,
    "services.*.secrets.gid": BY_VALUE,
    "services.*.secrets.mode": IMPLEMENTED,
    "services.*.secrets.source": IMPLEMENTED,
    "services.*.secrets.target": IMPLEMENTED,
    "services.*.secrets.uid": BY_VALUE,
    "services.*.tmpfs": BY_VALUE,
    "services.*.volumes": IMPLEMENTED,
    "services.*.volumes.bind": IMPLEMENTED,
    "services.*.volumes.bind.create_host_path": IMPLEMENTED,
    "services.*.volumes.bind.propagation": _refused(
        "later mounts are not passed between the host and the container", allowed=("private", "rprivate")
    ),
    "services.*.volumes.bind.recursive": BY_VALUE,
    "services.*.volumes.bind.selinux": INERT,
    "services.*.volumes.consistency": INERT,
    "services.*.volumes.image": _refused("volumes of type image are not supported"),
    "services.*.volumes.read_only": IMPLEMENTED,
    "services.*.volumes.source": BY_VALUE,
    "services.*.volumes.target": IMPLEMENTED,
    "services.*.volumes.tmpfs": IMPLEMENTED,
    "services.*.volumes.tmpfs.mode": IMPLEMENTED,
    "services.*.volumes.tmpfs.size": IMPLEMENTED,
    "services.*.volumes.type": BY_VALUE,
    "services.*.volumes.volume": IMPLEMENTED,
    "services.*.volumes.volume.labels": INERT,
    "services.*.volumes.volume.nocopy": IMPLEMENTED,
    "services.*.volumes.volume.subpath": IMPLEMENTED,
    "services.*.volumes_from": BY_VALUE,
    # build
    "services.*.build": IMPLEMENTED,
    "services.*.build.additional_contexts": _refused(
        "the build would pull images of these names: use stages of one Dockerfile"
    ),
    "services.*.build.args": IMPLEMENTED,
    "services.*.build.cache_from": _harmless("only the builder's local cache is used"),
    "services.*.build.cache_to": _harmless("only the builder's local cache is used"),
    "services.*.build.context": IMPLEMENTED,
    "services.*.build.dockerfile": IMPLEMENTED,
    "services.*.build.dockerfile_inline": _refused(
        "the context's Dockerfile would be built instead: move the text to a file"
    ),
    "services.*.build.entitlements": _refused("a build cannot have more privileges"),
    "services.*.build.extra_hosts": _refused("the build would look these names up in DNS"),
    "services.*.build.isolation": _refused("it needs Windows containers", allowed=("default",)),
    "services.*.build.labels": IMPLEMENTED,
    "services.*.build.network": _refused("the build uses the builder's default network", allowed=("default", "host")),
    "services.*.build.no_cache": IMPLEMENTED,
    "services.*.build.no_cache_filter": _refused("these stages would come from the cache: use `no_cache`"),
    "services.*.build.platforms": IMPLEMENTED,
    "services.*.build.privileged": _refused("a build cannot have more privileges"),
    "services.*.build.provenance": _harmless("images have no attestations"),
    "services.*.build.pull": IMPLEMENTED,
    "services.*.build.sbom": _harmless("images have no attestations"),
    "services.*.build.secrets": IMPLEMENTED,
    "services.*.build.secrets.gid": _harmless("set it in the Dockerfile's `RUN --mount`, as with Docker"),
    "services.*.build.secrets.mode": _harmless("set it in the Dockerfile's `RUN --mount`, as with Docker"),
    "services.*.build.secrets.source": IMPLEMENTED,
    "services.*.build.secrets.target": IMPLEMENTED,
    "services.*.build.secrets.uid": _harmless("set it in the Dockerfile's `RUN --mount`, as with Docker"),
    "services.*.build.shm_size": _harmless("the build has the builder's default limits"),
    "services.*.build.ssh": _refused("the build gets no SSH agent: pass a key in `secrets`"),
    "services.*.build.tags": IMPLEMENTED,
    "services.*.build.target": IMPLEMENTED,
    "services.*.build.ulimits": _harmless("the build has the builder's default limits"),
    "services.*.build.ulimits.*.hard": INERT,
    "services.*.build.ulimits.*.soft": INERT,
    # deploy
    "services.*.deploy": IMPLEMENTED,
    "services.*.deploy.endpoint_mode": IMPLEMENTED,
    "services.*.deploy.labels": INERT,
    "services.*.deploy.mode": BY_VALUE,
    "services.*.deploy.placement": IMPLEMENTED,
    "services.*.deploy.placement.constraints": BY_VALUE,
    "services.*.deploy.placement.max_replicas_per_node": IMPLEMENTED,
    "services.*.deploy.placement.preferences": IMPLEMENTED,
    "services.*.deploy.placement.preferences.spread": IMPLEMENTED,
    "services.*.deploy.replicas": IMPLEMENTED,
    "services.*.deploy.resources": IMPLEMENTED,
    "services.*.deploy.resources.limits": IMPLEMENTED,
    "services.*.deploy.resources.limits.cpus": IMPLEMENTED,
    "services.*.deploy.resources.limits.memory": IMPLEMENTED,
    "services.*.deploy.resources.limits.pids": IMPLEMENTED,
    "services.*.deploy.resources.reservations": IMPLEMENTED,
    "services.*.deploy.resources.reservations.cpus": IMPLEMENTED,
    "services.*.deploy.resources.reservations.devices": BY_VALUE,
    "services.*.deploy.resources.reservations.devices.capabilities": IMPLEMENTED,
    "services.*.deploy.resources.reservations.devices.count": IMPLEMENTED,
    "services.*.deploy.resources.reservations.devices.device_ids": IMPLEMENTED,
    "services.*.deploy.resources.reservations.devices.driver": BY_VALUE,
    "services.*.deploy.resources.reservations.devices.options": _refused("options of GPU drivers are not supported"),
    "services.*.deploy.resources.reservations.generic_resources": _refused(
        "only CPUs, memory and NVIDIA GPUs can be reserved"
    ),
    "services.*.deploy.resources.reservations.memory": IMPLEMENTED,
    "services.*.deploy.restart_policy": IMPLEMENTED,
    "services.*.deploy.restart_policy.condition": IMPLEMENTED,
    "services.*.deploy.restart_policy.delay": _harmless("restarts follow Kubernetes' back-off"),
    "services.*.deploy.restart_policy.max_attempts": IMPLEMENTED,
    "services.*.deploy.restart_policy.window": _harmless("restarts follow Kubernetes' back-off"),
    "services.*.deploy.rollback_config": _harmless("a rollback replaces the containers as an update does"),
    "services.*.deploy.rollback_config.delay": INERT,
    "services.*.deploy.rollback_config.failure_action": INERT,
    "services.*.deploy.rollback_config.max_failure_ratio": INERT,
    "services.*.deploy.rollback_config.monitor": INERT,
    "services.*.deploy.rollback_config.order": INERT,
    "services.*.deploy.rollback_config.parallelism": INERT,
    "services.*.deploy.update_config": IMPLEMENTED,
    "services.*.deploy.update_config.delay": _harmless("an update continues when the new containers are healthy"),
    "services.*.deploy.update_config.failure_action": IMPLEMENTED,
    "services.*.deploy.update_config.max_failure_ratio": _harmless(
        "an update continues when the new containers are healthy"
    ),
    "services.*.deploy.update_config.monitor": IMPLEMENTED,
    "services.*.deploy.update_config.order": IMPLEMENTED,
    "services.*.deploy.update_config.parallelism": IMPLEMENTED,
    # develop
    "services.*.develop": IMPLEMENTED,
    "services.*.develop.watch": IMPLEMENTED,
    "services.*.develop.watch.action": IMPLEMENTED,
    "services.*.develop.watch.exec": IMPLEMENTED,
    "services.*.develop.watch.exec.command": IMPLEMENTED,
    "services.*.develop.watch.exec.environment": IMPLEMENTED,
    "services.*.develop.watch.exec.privileged": _refused("the command runs with the service's privileges"),
    "services.*.develop.watch.exec.user": _refused("the command runs as the service's user"),
    "services.*.develop.watch.exec.working_dir": IMPLEMENTED,
    "services.*.develop.watch.ignore": IMPLEMENTED,
    "services.*.develop.watch.include": IMPLEMENTED,
    "services.*.develop.watch.initial_sync": IMPLEMENTED,
    "services.*.develop.watch.path": IMPLEMENTED,
    "services.*.develop.watch.target": IMPLEMENTED,
}
