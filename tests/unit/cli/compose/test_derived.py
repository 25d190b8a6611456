"""Steps, jobs and the keys of Uncloud, from the file to the objects. docker-compose reads the files."""

import textwrap

import pytest

from steersman_cli import main
from steersman_cli.compose.conversion import scheduling
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import ProjectError, load
from steersman_common.wellknown import HOSTNAME
from tests.unit.cli.compose.conftest import converted, one, template_of, unsafe_keys

FILES = {
    "compose.yaml": """
        name: shop
        services:
          db: {image: db}
          web:
            build: .
            command: serve
            env_file: web.env
            environment: {PRICE: "$$5", KEY: "secret://key", TOKEN: "secret://token"}
            ports: ["80:80"]
            volumes: [data:/data:ro, /cache]
            networks: {default: {aliases: [www]}}
            depends_on: [db]
            cpu_shares: 2
            x-machines: one, two
            x-pre_deploy: {command: "migrate 'a b' $$HOME", environment: [STEP=1], user: 7, timeout: 10m}
            pre_start:
              - {command: seed, env_file: step.env, volumes: [data:/data, seeds:/seeds]}
              - {image: busybox, per_replica: true}
        jobs:
          dump:
            image: db
            env_file: web.env
            volumes: [dumps:/dumps]
            secrets: [password]
            cpuset: "0"
            triggers: {schedule: [{cron: "0 3 * * *", timezone: Europe/Paris, concurrency: queue, missed_fires: skip}]}
          by-hand: {image: db, triggers: {manual: true}}
        volumes: {data: {}, seeds: {}, dumps: {}}
        secrets: {key: {file: key.txt}, token: {environment: SHOP_TOKEN}, password: {file: key.txt}}
    """,
    "web.env": "FROM=web\nWEB=1\n",
    "step.env": "FROM=step\n",
    "key.txt": "k$y",
    ".env": "SHOP_TOKEN=t\n",
}
WEB_VARIABLES = {"FROM": "web", "WEB": "1", "PRICE": "$5", "KEY": "k$y", "TOKEN": "t"}


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    directory = tmp_path_factory.mktemp("shop")
    for name, text in FILES.items():
        (directory / name).write_text(textwrap.dedent(text))
    return load([directory / "compose.yaml"])


@pytest.fixture(scope="module")
def made(project):
    return convert(project, local=False)


def container(made, name):
    return template_of(made, name)["spec"]["containers"][0]


def variables(made, name):
    return {each["name"]: each["value"] for each in container(made, name)["env"]}


def claims(made, name):
    """Return the claim at each path, and whether it is read-only."""
    volumes = {each["name"]: each.get("persistentVolumeClaim") for each in template_of(made, name)["spec"]["volumes"]}
    mounts = [mount for mount in container(made, name)["volumeMounts"] if volumes[mount["name"]]]
    return {each["mountPath"]: (volumes[each["name"]]["claimName"], each.get("readOnly", False)) for each in mounts}


def test_secret_references_get_their_values_but_not_in_the_printed_project(project, made):
    assert variables(made, "web") == WEB_VARIABLES
    assert project.written["services"]["web"]["environment"]["KEY"] == "secret://key"


def test_pre_deploy_runs_first_and_pre_start_in_order(made):
    assert made.order[:5] == ("db", "web-pre-deploy", "web-pre-start-1", "web-pre-start-2", "web")


def test_a_step_completes_the_variables_of_its_service(made):
    """https://github.com/docker/compose/issues/14287"""
    assert variables(made, "web-pre-start-1") == WEB_VARIABLES | {"FROM": "step"}
    assert variables(made, "web-pre-deploy") == WEB_VARIABLES | {"STEP": "1", "UNCLOUD_HOOK_PRE_DEPLOY": "true"}


def test_a_step_has_the_volumes_of_its_service_and_its_own(made):
    assert claims(made, "web-pre-deploy") == claims(made, "web")
    assert claims(made, "web-pre-start-1") == claims(made, "web") | {
        "/data": ("data", False),
        "/seeds": ("seeds", False),
    }


def test_pre_deploy_has_the_built_image_and_its_own_command_user_and_timeout(made):
    step = container(made, "web-pre-deploy")
    assert (step["image"], step["args"]) == ("shop-web", ["migrate", "a b", "$HOME"])
    assert step["securityContext"]["runAsUser"] == 7
    assert one("Job", made, "web-pre-deploy")["spec"]["activeDeadlineSeconds"] == 600


def test_steps_and_jobs_get_no_names_or_ports(made):
    assert [len(made.services[name]) for name in ("web-pre-deploy", "web-pre-start-1", "dump")] == [1, 1, 1]
    assert one("Service", made, "www")["spec"]["selector"]["compose.steersman.io/service"] == "web"


@pytest.mark.parametrize("name", ["web", "web-pre-deploy", "web-pre-start-1"])
def test_machines_constrain_a_service_and_its_steps(made, name):
    required = template_of(made, name)["spec"]["affinity"]["nodeAffinity"]
    (term,) = required["requiredDuringSchedulingIgnoredDuringExecution"]["nodeSelectorTerms"]
    assert term["matchExpressions"] == [{"key": HOSTNAME, "operator": "In", "values": ["one", "two"]}]


@pytest.mark.parametrize(
    ("nodes", "claim_nodes", "problem"),
    [
        (None, {}, None),
        ({"a": {HOSTNAME: "two"}}, {"data": "a"}, None),
        ({"three": {}}, {}, "the cluster's nodes are three"),
        (None, {"data": "three"}, "its volume data is on three"),
    ],
)
def test_machines_that_cannot_run_a_service_are_an_obstacle(made, nodes, claim_nodes, problem):
    obstacle = scheduling.obstacle(template_of(made, "web")["spec"], nodes, claim_nodes)
    assert obstacle is None if problem is None else problem in obstacle


def test_a_scheduled_job_is_a_cron_job_with_resources_that_only_it_uses(made):
    spec = one("CronJob", made)["spec"]
    assert spec.pop("jobTemplate") == {"spec": {"backoffLimit": 0, "template": template_of(made, "dump")}}
    assert spec == {
        "schedule": "0 3 * * *",
        "timeZone": "Europe/Paris",
        "concurrencyPolicy": "Forbid",
        "startingDeadlineSeconds": 60,
        "suspend": False,
    }
    assert variables(made, "dump") == {"FROM": "web", "WEB": "1"}
    assert claims(made, "dump") == {"/dumps": ("dumps", False)}
    assert one("Secret", made, "password")
    assert "compose.steersman.io/network-default" in template_of(made, "dump")["metadata"]["labels"]


def test_a_job_without_a_schedule_is_enabled_by_its_name(project):
    assert project.manual_jobs == project.inactive.keys() == {"by-hand"}
    assert "by-hand" in load(project.files, services=["by-hand"]).services


def test_each_finding_is_reported_once_at_its_place_in_the_file(project, made):
    found = {
        ".".join(project.written_path(each.path)): (project.line(*each.path), each.unsafe) for each in made.findings
    }
    assert found == {
        "services.web.cpu_shares": ("compose.yaml:14", False),
        "services.web.pre_start.per_replica": ("compose.yaml:17", True),
        "jobs.dump.cpuset": ("compose.yaml:26", True),
        "jobs.dump.triggers.schedule.concurrency": ("compose.yaml:27", False),
    }


@pytest.mark.parametrize(
    ("keys", "refused"),
    [
        ({"environment": {"KEY": "secret://undeclared"}}, "environment.KEY"),
        ({"image": "shop:{{gitsha 7}}"}, "image"),
        ({"volumes": [{"type": "bind", "source": "/srv/{{.Container.Name}}", "target": "/data"}]}, "volumes"),
        ({"triggers": {"schedule": [{"cron": "@daily"}, {"cron": "@hourly"}]}}, "triggers.schedule"),
        ({"triggers": {"schedule": [{"cron": "@daily"}]}, "ports": [{"target": 80}]}, "ports"),
    ],
)
def test_what_cannot_be_carried_out_is_refused(keys, refused):
    assert unsafe_keys(converted({"web": keys})) == [f"services.web.{refused}"]


def test_the_empty_ports_that_run_gives_a_job_are_not_refused():
    assert unsafe_keys(converted({"dump": {"triggers": {"schedule": [{"cron": "@daily"}]}, "ports": []}})) == []


def test_an_explicit_stop_first_overrules_overlap_with_a_warning():
    made = converted({"web": {"x-overlap": True, "deploy": {"update_config": {"order": "stop-first"}}}})
    assert not scheduling.has_overlap(one("Deployment", made))
    assert [finding.path for finding in made.findings] == [("services", "web", "x-overlap")]


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("services: {a: {image: x, x-pre_deploy: {command: b, image: c}}}", "x-pre_deploy.image: the key is not one"),
        ("services: {a: {image: x}}\nsecrets: {b: {x-command: c}}", "x-command is not supported"),
        ("services: {a: {image: x, x-pre_deploy: migrate}}", "compose.yaml:1: services.a.x-pre_deploy: it needs"),
        ("services: {a: {image: x, x-pre_deploy: {command: b, timeout: soon}}}", "x-pre_deploy.timeout"),
        ("services: {a: {image: x, x-machines: {b: c}}}", "x-machines: it must be"),
        ("services: {a: {image: x, x-overlap: maybe}}", "x-overlap: it must be true or false"),
        ("services: {a: {image: x, pre_start: [{}]}, a-pre-start-1: {image: x}}", "like another service"),
        (f"services: {{{'a' * 48}b: &a {{image: x, pre_start: [{{}}]}}, {'a' * 48}c: *a}}", "like another service"),
        (f"jobs: {{{'a' * 53}: {{image: x, triggers: {{schedule: ['@daily']}}}}}}", "at most 52 characters"),
        ("services: {a: {image: x, environment: [B=secret://b]}}\nsecrets: {b: {file: c}}", "cannot read secret b"),
        ("services: {a: {image: x, environment: [B=secret://b]}}\nsecrets: {b: {environment: NO_B}}", "is not set"),
        ("jobs: {a: {image: x, x-ports: [a.test:80], triggers: {manual: true}}}", "only a service can have"),
        (
            (
                "jobs: {a: {image: x, triggers: {schedule: ['@daily']}},"
                " b: {image: x, depends_on: [a], triggers: {schedule: ['@daily']}}}"
            ),
            "nothing can wait for it",
        ),
    ],
)
def test_an_invalid_key_is_an_error(tmp_path, text, error):
    (tmp_path / "compose.yaml").write_text(text)
    with pytest.raises(ProjectError, match=error):
        load([tmp_path / "compose.yaml"])


@pytest.mark.parametrize("command", ["down", "ps"])
def test_a_command_refuses_another_cluster_than_x_context_names(tmp_path, monkeypatch, capsys, command):
    (tmp_path / "compose.yaml").write_text("x-context: production\nservices: {web: {image: x}}\n")
    (tmp_path / "config.yaml").write_text(
        "current: lab\nclusters: {lab: {members: ['127.0.0.1:1'], ca: a, certificate: b, key: c}}"
    )
    monkeypatch.setenv("STEERSMAN_CONFIG", str(tmp_path / "config.yaml"))
    monkeypatch.chdir(tmp_path)
    assert main.run(["compose", command]) == 1
    assert "x-context names the cluster production, but the current one is lab" in capsys.readouterr().err
