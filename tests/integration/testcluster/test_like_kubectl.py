"""`steer` has the commands and flags of the installed kubectl, and they do the same on a test cluster."""

import json
import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import click
import pytest
import yaml

from steersman import config, kubeconfig
from steersman.testing import local_cluster
from steersman_cli import main

pytestmark = [pytest.mark.release, pytest.mark.skipif(not shutil.which("kubectl"), reason="kubectl is not installed")]

PAGE = (Path(__file__).parents[3] / "docs/guides/steer.md").read_text()
GUIDE = PAGE.partition("## Differences from kubectl")[2].partition("\n## ")[0]
DESCRIBED = Path(__file__).with_name("data") / "described.yaml"
# The entries of the guide that older versions of kubectl lack, with the minor version that first has them.
NEWER_FLAGS = {"--kuberc": 33, "--show-swap": 34, "api-resources --show-managed-fields": 34}


def kubectl(file: Path | str, *words: str) -> subprocess.CompletedProcess[str]:
    command = ["kubectl", f"--kubeconfig={file}", *words]
    environment = os.environ | {"GOGC": "off", "GOMAXPROCS": "1"}
    return subprocess.run(command, input="", capture_output=True, text=True, env=environment, check=False)


def differences(path: tuple[str, ...], command: click.Command) -> Iterator[tuple[str, str]]:
    """Yield ("missing" or "ignored", command line) for the flags and subcommands in kubectl's help."""
    text = kubectl(os.devnull, *path, "--help").stdout
    flags = text if path else kubectl(os.devnull, "options").stdout
    options = {name: option for option in command.params for name in option.opts}
    for short, flag in re.findall(r"^    (?:(-\w), )?(--[\w-]+)=", flags, re.MULTILINE):
        if flag not in options or (short and short not in options):
            yield "missing", " ".join([*path, flag])
        elif "It has no effect" in (options[flag].help or ""):
            yield "ignored", " ".join([*path, flag])
    for section in re.findall(r"^\S.*Commands.*:\n((?:  .*\n)+)", text, re.MULTILINE):
        for name in re.findall(r"^  (\S+)", section, re.MULTILINE):
            subcommand = command.get_command(click.Context(command), name) if isinstance(command, click.Group) else None
            if subcommand is None or name == "config":
                yield "missing", " ".join([*path, name])
            else:
                yield from differences((*path, name), subcommand)


def test_the_guide_lists_exactly_the_differences_from_kubectls_help():
    listed = {
        "missing": re.findall("`([^`]+)`", "".join(re.findall(r"^\| (?!Missing).*", GUIDE, re.MULTILINE))),
        "ignored": re.findall("`([^`]+)`", re.search("Accepted without effect.*", GUIDE)[0]),
    }
    actual = set()
    for category, line in differences((), main.steer):
        flag = line.rpartition(" ")[2]
        actual.add((category, flag if flag.startswith("--") and flag in listed[category] else line))

    version = json.loads(kubectl(os.devnull, "version", "--client", "-o", "json").stdout)["clientVersion"]
    minor = int(version["minor"].rstrip("+"))
    unknown = {("missing", entry) for entry, since in NEWER_FLAGS.items() if minor < since}
    assert actual == {(category, entry) for category, entries in listed.items() for entry in entries} - unknown


@pytest.fixture(scope="module")
def cluster():
    with local_cluster(manifests=[DESCRIBED]) as cluster:
        yield cluster


@pytest.fixture
def steer(cluster, capfd):
    def run(*words: str) -> tuple[int, str]:
        code = main.run(["--kubeconfig", str(cluster.kubeconfig), *words])
        return code, capfd.readouterr().out

    return run


OBJECTS = {item["kind"]: item["metadata"]["name"] for item in yaml.safe_load(DESCRIBED.read_text())["items"]}
# kubectl 1.34 asks for the beta versions of these kinds.
BETA_KINDS = {
    "ServiceCIDR": "CIDRs: 198.51.100.0/24",
    "IPAddress": "Parent Reference: Group: example.com",
    "VolumeAttributesClass": "DriverName: example.com Parameters: iops=500",
}
OMITTED_LINES = re.compile(r"Tokens:|Created on:|Serial Number:|Image pull secrets:|Events:|[- ]*$")


@pytest.mark.parametrize("kind", OBJECTS)
def test_describe_shows_each_line_that_kubectl_shows(cluster, steer, kind):
    words = ("describe", kind, OBJECTS[kind], "-n", "described", "--show-events=false")
    code, output = steer(*words)
    reference = BETA_KINDS.get(kind) or kubectl(cluster.kubeconfig, *words).stdout
    lines = [" ".join(line.split()) for line in reference.splitlines()]

    assert (code, bool(lines)) == (0, True)
    assert "Events:" not in output
    text = " ".join(output.split()).replace("Tolerations: ", "")
    assert [
        line for line in lines if not OMITTED_LINES.match(line) and line.removeprefix("Tolerations: ") not in text
    ] == []


def test_describe_node_has_kubectls_sections(cluster, steer):
    titles = re.findall(r"^\w[\w -]*:", kubectl(cluster.kubeconfig, "describe", "nodes").stdout, re.MULTILINE)
    output = steer("describe", "nodes")[1]
    assert {title for title in titles if title not in output} <= {"Lease:", "ProviderID:"}


@pytest.mark.parametrize("login", ["token", "certificate"])
@pytest.mark.parametrize("is_configured", [True, False])
def test_flags_choose_the_server_and_the_user(cluster, steer, login, is_configured, tmp_path, monkeypatch, capfd):
    configured = config.load(cluster.kubeconfig)
    token = steer("create", "token", "default")[1].strip()
    certificate = [f"--client-certificate={configured.certificate}", f"--client-key={configured.key}"]
    flags = [f"--token={token}"] if login == "token" else certificate
    if not is_configured:
        flags += ["--server", configured.server, f"--certificate-authority={configured.ca}"]
    monkeypatch.setenv("STEERSMAN_CONFIG", str(cluster.kubeconfig if is_configured else tmp_path / "absent"))

    assert main.run(["auth", "whoami", *flags]) == 0
    assert ("system:serviceaccount:default:default" in capfd.readouterr().out) == (login == "token")


def test_raw_requests_create_replace_and_delete(cluster, steer, tmp_path):
    path = "/api/v1/namespaces/default/configmaps"
    body = tmp_path / "body.json"
    for verb, url in (("create", path), ("replace", f"{path}/raw")):
        body.write_text(json.dumps({"metadata": {"name": "raw"}, "data": {"by": verb}}))
        code, output = steer(verb, "--raw", url, "-f", str(body))
        assert (code, json.loads(output)["data"]) == (0, {"by": verb})
    assert steer("get", "--raw", f"{path}/raw")[1] == kubectl(cluster.kubeconfig, "get", "--raw", f"{path}/raw").stdout

    assert steer("whatif", "delete", "--raw", f"{path}/raw")[0] == 1
    assert steer("delete", "--dry-run=server", "--raw", f"{path}/raw")[0] == 1
    assert steer("delete", "--raw", f"{path}/raw")[0] == 0
    assert steer("get", "configmap", "raw")[0] == 1


def test_user_chooses_a_user_of_the_kubeconfig(cluster, steer, tmp_path, capfd):
    document = kubeconfig.document(config.load(cluster.kubeconfig))
    document["users"].append({"name": "robot", "user": {"token": steer("create", "token", "default")[1].strip()}})
    file = tmp_path / "kubeconfig"
    file.write_text(yaml.safe_dump(document))
    words = ["auth", "whoami", "-o", "jsonpath={..username}", "--user"]

    assert main.run(["--kubeconfig", str(file), *words, "robot"]) == 0
    assert capfd.readouterr().out == kubectl(file, *words, "robot").stdout == "system:serviceaccount:default:default"
    assert main.run(["--kubeconfig", str(file), *words, "nobody"]) == 1
    assert 'user "nobody" does not exist' in capfd.readouterr().err


def test_whatif_does_not_ask_a_hidden_question(steer):
    code, output = steer("whatif", "delete", "-i", "serviceaccount", "default")
    assert (code, "Nothing was changed" in output) == (0, True)


@pytest.mark.parametrize(
    ("program", "output", "is_list"),
    [
        ("steer", "yaml", True),
        ("steer", "json", False),  # as in release 0.6.0
        ("steer", "jsonpath={.kind}", False),
        ("kubectl", "json", True),
        ("kubectl", "jsonpath={.kind}", True),
        ("kubectl", "name", False),
    ],
)
@pytest.mark.parametrize("names", ["a", "ab"])
def test_apply_prints_several_objects_as_a_list(cluster, program, output, is_list, names, tmp_path, capfd):
    manifest = tmp_path / "maps.yaml"
    manifest.write_text(
        yaml.safe_dump_all({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}} for name in names)
    )
    words = ["--kubeconfig", str(cluster.kubeconfig), "apply", "-f", str(manifest), "-o", output]
    assert main.run(words, program) == 0
    printed = capfd.readouterr().out
    if is_list or len(names) == 1:
        assert yaml.safe_load(printed) == yaml.safe_load(kubectl(cluster.kubeconfig, *words[2:]).stdout)
    else:
        assert ("List" in printed, printed.lower().count("configmap") >= 2) == (False, True)


WEB = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, labels: {app: web}}
spec:
  replicas: 0
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: app, image: "app:1"}]}}
"""
IMAGE = "get deploy web -o jsonpath={..image}"
# Each scenario starts with WEB applied. other.yaml has another selector, which cannot be updated.
SCENARIOS = {
    "connection": [
        "get deploy web -o name --server https://127.0.0.1:1 --request-timeout 1s",
        "get deploy web -o name --tls-server-name other.test --request-timeout 1s",
        "get deploy web -o name --tls-server-name other.test --insecure-skip-tls-verify",
        "get deploy web -o name --certificate-authority web.yaml --insecure-skip-tls-verify",
        "get deploy web -o name --token",
    ],
    "raw": [
        "get --raw /healthz",
        "get --raw /healthz --cache-dir cache --disable-compression",
        "get --raw /api/v1/nosuch",
        "get --raw /api/v1/secrets --as ann",
        "get --raw /api/v1/namespaces/$NS/secrets/x --as ann --as-group system:masters --as-group other",
        "get --raw /livez/ping --as ann --as-group system:masters --as-group other",
        "get --raw /healthz -o yaml",
        "get pods --raw /healthz",
        "create --raw /api/v1/namespaces/$NS/configmaps",
    ],
    "warnings": [
        "get deploy -o name --warnings-as-errors",
        "apply -f unknown.yaml --validate=warn --warnings-as-errors",
        "apply -f unknown.yaml --validate=warn --warnings-as-errors=false -o name",
    ],
    "templates": [
        "get deploy web --template={{.spec.replicas}}",
        "get deploy web -o jsonpath --template={.kind}",
        "get deploy web -o jsonpath={.nosuch} --allow-missing-template-keys=false",
        "get deploy web --template={{.nosuch}}",
        "create configmap a --validate --dry-run=client --template={{.kind}}",
        "wait deploy/web --for=create -o name",
        "create -f web.yaml -l app=other",
    ],
    "local": [
        "set image -f web.yaml --local app=app:2 -o jsonpath={..image}",
        "label -f web.yaml --local a=b -o jsonpath={.metadata.labels}",
        "annotate deploy/web --local a=b",
        IMAGE,
    ],
    "force": [
        "apply -f other.yaml",
        "apply --force -f other.yaml",
        "get deploy web -o jsonpath={.spec.selector}",
        "apply -f other.yaml",
        "apply view-last-applied -f other.yaml",
    ],
    "overwrite": [
        "apply --overwrite=false -f web.yaml",
        "set image deploy/web app=app:2",
        "apply --overwrite=false -f web.yaml",
        IMAGE,
    ],
    "rollout": [
        "rollout status deploy/web --revision 1",
        "set image deploy/web app=app:2",
        "rollout status deploy/web",
        "rollout status deploy/web --revision 1",
        "rollout history deploy/web --revision 1 -o jsonpath={..image}",
        "rollout undo deploy/web --dry-run=server",
        IMAGE,
        "rollout pause deploy/web -o name --field-manager me",
    ],
    "scale": [
        "scale deploy/web --replicas 1 --resource-version 1",
        "scale deploy/web --replicas 1 --timeout 1m",
        "get deploy web -o jsonpath={.status.replicas}",
    ],
    "nodes": [
        "taint nodes --all a=b:NoSchedule --dry-run=server -o name",
        "taint nodes -l kubernetes.io/os=linux a=b:NoSchedule --dry-run=client -o jsonpath={.spec.taints}",
        "cordon -l kubernetes.io/os=linux --dry-run=server",
        "get nodes -o jsonpath={..taints}{..unschedulable}",
    ],
    "debug": [
        "run one --image app:1 -l app=one",
        "debug one --copy-to two --set-image *=app:2 --keep-labels --share-processes=false --profile baseline --replace",
        "get pods -o jsonpath={..metadata.name}{..metadata.labels}{..containers[*].image}",
    ],
}


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_flags_give_kubectls_output_and_exit_code(cluster, steer, scenario, tmp_path, monkeypatch):
    def real(*words: str) -> tuple[int, str]:
        done = kubectl(cluster.kubeconfig, *words)
        return done.returncode, done.stdout

    monkeypatch.chdir(tmp_path)
    Path("web.yaml").write_text(WEB)
    Path("other.yaml").write_text(WEB.replace("app: web", "app: other"))
    Path("unknown.yaml").write_text(WEB + "unknown: 1\n")
    transcripts = []
    for program in (real, steer):
        namespace = f"{scenario}-{len(transcripts)}"
        cluster.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}})
        cluster.client.wait("serviceaccounts", "default", lambda _: True, namespace)
        assert program("-n", namespace, "apply", "-f", "web.yaml")[0] == 0
        cluster.client.wait_for_rollout("deployments", "web", namespace)
        transcript = []
        for line in SCENARIOS[scenario]:
            code, output = program("-n", namespace, *shlex.split(line.replace("$NS", namespace)))
            result = re.sub("Waiting for.*\n", "", output).replace(namespace, "NS")
            transcript.append((line, code, "" if code else result))
        transcripts.append(transcript)

    assert transcripts[1] == transcripts[0]
