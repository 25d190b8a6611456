"""A cluster that a test reaches through a kubeconfig: one that is started for the test, or one that exists."""

from __future__ import annotations

import tempfile
import warnings
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property
from pathlib import Path
from typing import Any, Final

from steersman import config
from steersman import kubeconfig as kubeconfigs
from steersman._testing import accounts, installing
from steersman._testing.environment import environment
from steersman._testing.process import ClusterProcess
from steersman._testing.protocol import KUBECONFIG, Settings
from steersman._testing.rest import RestClient
from steersman._testing.steering import Override, Steering
from steersman.document import Document
from steersman.errors import ApiError
from steersman.sync import Client

NAMESPACE_PREFIX: Final = "steersman-test-"
NAMESPACES: Final = "/api/v1/namespaces"


class NotSimulatedError(RuntimeError):
    """The call needs a cluster from `local_cluster`. Under pytest, the test is skipped."""


class Cluster(Steering):
    """A cluster for tests, from `local_cluster`, `existing_cluster` or the pytest fixture `steersman_cluster`.

    Attributes:
        kubeconfig: A file for kubectl, Helm and any client library. It is deleted with the cluster.
        server: The URL of the API.
        simulated: Whether the nodes are simulated, so that no container runs.
    """

    def __init__(self, kubeconfig: Path, process: ClusterProcess | None, cleanups: ExitStack) -> None:
        self._config = config.load(kubeconfig)
        self._process = process
        self._cleanups = cleanups
        self._namespaces: list[str] = []
        self.kubeconfig = kubeconfig
        self.server = self._config.server
        self.simulated = process is not None

    def __repr__(self) -> str:
        return f"<Cluster at {self.server}>"

    @cached_property
    def _rest(self) -> RestClient:
        return RestClient(self._config)

    @cached_property
    def _is_steersman(self) -> bool:
        return self.simulated or "steersman" in self._rest.request("GET", "/version")["gitVersion"]

    @cached_property
    def client(self) -> Client:
        """A blocking client. For asyncio, use `AsyncClient.connect(path=cluster.kubeconfig)`."""
        if not self._is_steersman:
            raise RuntimeError(
                f"{self.server} is not a Steersman cluster, so `client` cannot connect to it: pass `kubeconfig` to a "
                "client library for Kubernetes"
            )
        return self._cleanups.enter_context(Client.connect(path=self.kubeconfig))

    @property
    def env(self) -> dict[str, str]:
        """The environment for a subprocess, in which kubectl, Helm, Ansible, Terraform and others use this cluster.

        It overrides their variables, but not a cluster that is named in their files. In a CI pod, set
        `automountServiceAccountToken: false`, because kopf and lightkube prefer that token.
        """
        return environment(self.kubeconfig)

    @contextmanager
    def namespace(self) -> Iterator[str]:
        """Create a namespace with a new name, and yield the name. The end of the block starts its deletion."""
        document = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"generateName": NAMESPACE_PREFIX}}
        metadata = self._rest.request("POST", NAMESPACES, document)["metadata"]
        name = metadata["name"]
        self._namespaces.append(name)
        try:
            installing.wait_until(  # Kubernetes refuses pods until then
                lambda: self._rest.find(f"{NAMESPACES}/{name}/serviceaccounts/default"),
                f"the namespace {name} has no service account: check that the cluster's controllers are running",
            )
            yield name
        finally:
            self._namespaces.remove(name)
            options = {"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": {"uid": metadata["uid"]}}
            try:
                self._rest.request("DELETE", f"{NAMESPACES}/{name}", options)
            except ApiError as error:
                if error.reason not in ("NotFound", "Conflict"):  # these mean that it was deleted or replaced
                    raise

    def service_account(self, name: str, namespace: str = "default") -> accounts.AccountAccess:
        """Return a `kubeconfig` and an `env` with only the permissions of an existing service account.

        They work until the account is deleted, for a day at most.

        Raises:
            ApiError: the account does not exist.
        """
        return accounts.access(self._rest, self.kubeconfig, namespace, name)

    def pause_controller(self, name: str) -> Override:
        """Stop a built-in controller, such as "deployment", "job" or "scheduler", so that a test can write its statuses.

        Raises:
            ApiError: there is no such controller. The message lists the names.
        """
        return self._override(self._call("pause_controller", name=name))

    def forward_service(
        self, name: str, namespace: str = "default", *, local_port: int, service_port: int | None = None
    ) -> Override:
        """Send the API server's calls of a Service to a port on 127.0.0.1: those of webhooks and aggregated APIs.

        As in a real cluster, the Service must exist by then, and the certificate must be for NAME.NAMESPACE.svc.

        Args:
            name: The Service's name.
            namespace: The Service's namespace.
            local_port: The port at which the test serves HTTPS.
            service_port: Only this port of the Service. The default is all of them.
        """
        for port in (local_port, service_port):
            if port is not None and not 0 < port < 1 << 16:
                raise ValueError(f"a port must be between 1 and 65535, but is {port}")
        ports = {"local_port": local_port, "service_port": service_port or 0}
        return self._override(self._call("forward_service", namespace=namespace, name=name, **ports))

    def _override(self, number: int) -> Override:
        return Override(lambda: self._call("remove_override", number=number))

    def save(self) -> None:
        """Make the present state the one that `reset` returns to. On an existing cluster, this does nothing."""
        if self.simulated:
            self._call("save")

    def reset(self) -> None:
        """Return to the saved state, which at first is the state after the start, with `manifests` installed.

        Clients stay connected. Their watches get an event for each object that is deleted, changed or brought back.
        Finalizers and webhooks are bypassed. Rules, paused controllers and forwarded Services are reset too.

        Raises:
            NotSimulatedError: this is an existing cluster, which is never reset.
        """
        self._call("reset")

    def take_warnings(self) -> list[str]:
        """Return the warnings that the API has sent to any client since the last call. An existing cluster gives none."""
        return self._call("take_warnings") if self.simulated else []

    def _begin_test(self) -> None:
        """Tell the cluster that its present rules are not those of the test that follows."""
        with suppress(RuntimeError):  # the cluster is real, or has ended
            self._call("begin_test")

    def _end_test(self) -> None:
        """Tell the cluster that its pods so far are not those of the next test."""
        with suppress(RuntimeError):
            self._call("end_test")

    def _take_unused_rules(self, *, of_test: bool = False) -> list[str]:
        """Return a warning for each rule that has matched no container, and has not been reported."""
        with suppress(RuntimeError):
            return list(self._call("take_unused_rules", of_test=of_test))
        return []

    def _pods_note(self) -> str:
        """Return what the simulated pods of a failed test do not do, or ""."""
        with suppress(RuntimeError):
            return str(self._call("pods_note"))
        return ""

    def _check_running(self) -> None:
        """Raise RuntimeError, with the end of its log, if the cluster's process has ended."""
        if self.simulated:
            self._call("ping")

    def _call(self, name: str, /, **arguments: Any) -> Any:
        if self._process is None:
            raise NotSimulatedError(f"`{name}` works only in a simulated cluster, and {self.server} is a real one")
        return self._process.call(name, arguments)


@contextmanager
def local_cluster(
    *,
    nodes: int = 1,
    manifests: Iterable[str | Path | Document] = (),
    system_pod: bool = False,
    probe_delays: bool = False,
) -> Iterator[Cluster]:
    """Start a member with simulated nodes on a free loopback port. It needs no root and no containers.

    The cluster and its directory are deleted at the end of the block, or when this process is killed.

    Args:
        nodes: The number of nodes, named node-1, node-2 and so on.
        manifests: Files, directories or objects to install, such as CustomResourceDefinitions. `reset` keeps them.
        system_pod: Run a pod in kube-system, for suites that expect one there.
        probe_delays: Probes succeed only after their initialDelaySeconds and successThreshold, instead of at once.

    Raises:
        RuntimeError: the servers are not installed, or the cluster failed to start.
    """
    if nodes < 0:
        raise ValueError(f"nodes must not be negative, but is {nodes}")
    documents = installing.read(manifests)
    with ExitStack() as cleanups:
        directory = _directory(cleanups)
        process = ClusterProcess(Settings(str(directory), nodes, system_pod, probe_delays))
        cleanups.callback(process.kill)
        process.wait_until_ready()
        cluster = Cluster(directory / KUBECONFIG, process, cleanups)
        if documents:
            installing.install(cluster._rest, documents)
            cluster.save()
        try:
            yield cluster
        except Exception as error:
            for note in filter(None, (*cluster._take_unused_rules(), cluster._pods_note())):
                error.add_note(note)
            raise
        for message in cluster._take_unused_rules(of_test=True):
            warnings.warn(message, stacklevel=3)
        for message in cluster._take_unused_rules():
            _warn_without_failing(message)


def _warn_without_failing(message: str) -> None:
    """Warn about a fixture's rule, also under `-W error`: the tests that need it may not have been selected."""
    try:
        warnings.warn(message, stacklevel=4)
    except UserWarning as warning:
        warnings.showwarning(warning, UserWarning, __file__, 0)


@contextmanager
def existing_cluster(
    path: str | Path | None = None, name: str = "", *, manifests: Iterable[str | Path | Document] = ()
) -> Iterator[Cluster]:
    """Use a running Steersman or Kubernetes cluster. Nothing is deleted from it but the namespaces from `namespace`.

    Args:
        path: A kubeconfig. The tests get a copy of one context. Without it, `name` is looked up in the configuration
            of `steer`.
        name: The name of a lab, or a context of the kubeconfig. The default is the kubeconfig's current context.
        manifests: Files, directories or objects to install. They stay installed. A conflict with another writer's
            fields raises ApiError.

    Raises:
        ConfigError: the configuration is missing or wrong.
        ApiError: the cluster cannot be reached.
    """
    if not path and not name:
        raise ValueError("name a kubeconfig or a lab: tests never use the current cluster by default")
    if path and not Path(path).is_file():
        raise config.ConfigError(f"the kubeconfig {path} does not exist")
    documents = installing.read(manifests)
    source = config.load(Path(path) if path else None, name)
    with ExitStack() as cleanups:
        copy = _directory(cleanups) / KUBECONFIG
        kubeconfigs.write(copy, kubeconfigs.document(source))
        cluster = Cluster(copy, None, cleanups)
        cluster._rest.request("GET", "/api")
        installing.install(cluster._rest, documents)
        yield cluster


def _directory(cleanups: ExitStack) -> Path:
    """Create a directory that only this user can enter."""
    return Path(cleanups.enter_context(tempfile.TemporaryDirectory(prefix="steersman-", ignore_cleanup_errors=True)))
