"""The pytest plug-in in a project of its own. One session runs most of the tests, because each starts a cluster."""

import json
from pathlib import Path

import pytest

from steersman.testing import Cluster
from tests.support.testclusters import definition, named, run_pytest

TESTS = """
    import sys

    import pytest

    POD = {"nodeSelector": {"beta.kubernetes.io/os": "plan9"}, "containers": [{"name": "web", "image": "web"}]}

    def create(cluster, kind, name, namespace, **fields):
        metadata = {"name": name, "namespace": namespace}
        return cluster.client.create({"apiVersion": "v1", "kind": kind, "metadata": metadata, **fields})

    @pytest.fixture
    def settings(steersman_cluster):
        return create(steersman_cluster, "ConfigMap", "settings", "default")

    def test_manifests(steersman_cluster):
        assert not steersman_cluster.client.list("widgets")

    def test_leaves_things(steersman_cluster, steersman_namespace):
        create(steersman_cluster, "ConfigMap", "left", "default")
        create(steersman_cluster, "Pod", "earlier", steersman_namespace, spec=POD)

    def test_fails(steersman_cluster, steersman_namespace):
        create(steersman_cluster, "Pod", "picky", steersman_namespace, spec=POD)
        steersman_cluster.client.wait("pods", "picky", "PodScheduled=False", steersman_namespace)
        steersman_cluster._rest.request("GET", "/api/v1/endpoints")
        assert False

    @pytest.fixture(scope="module")
    def wide_rules(steersman_cluster):
        steersman_cluster.simulate_pods("*", image="used-later", log="hello")
        steersman_cluster.simulate_pods("*", image="never-used", log="hello")

    def test_rule_matches_nothing(steersman_cluster, steersman_namespace, wide_rules):
        steersman_cluster.simulate_pods(steersman_namespace, image="migrate:*", exit_code=1)
        spec = {"containers": [{"name": "c", "image": "shop/migrate:1"}]}
        create(steersman_cluster, "Pod", "migrate", steersman_namespace, spec=spec)
        steersman_cluster.client.wait("pods", "migrate", "Ready", steersman_namespace)

    def test_waits_for_an_exit(steersman_cluster, steersman_namespace, wide_rules):
        spec = {"restartPolicy": "Never", "containers": [{"name": "c", "image": "used-later"}]}
        create(steersman_cluster, "Pod", "task", steersman_namespace, spec=spec)
        steersman_cluster.client.wait("pods", "task", "Ready", steersman_namespace)
        steersman_cluster.client.delete("pods", "task", steersman_namespace)
        raise TimeoutError

    def test_clean(settings, steersman_clean_cluster):
        names = {item["metadata"]["name"] for item in steersman_clean_cluster.client.list("configmaps", "default")}
        assert names == {"kube-root-ca.crt", "settings"}

    def test_imports(steersman_cluster):
        assert "steersman_control" not in sys.modules

    def test_steers(steersman_cluster):
        steersman_cluster.reset()

    @pytest.mark.steersman_real_pods
    def test_real(steersman_cluster):
        pass
"""


def project(directory: Path) -> Path:
    (directory / "crd.json").write_text(json.dumps(definition("Widget")))
    (directory / "pytest.ini").write_text("[pytest]\nsteersman_manifests = crd.json\n")
    return directory


@pytest.fixture(scope="module")
def output(tmp_path_factory: pytest.TempPathFactory) -> str:
    return run_pytest(project(tmp_path_factory.mktemp("project")), TESTS)


def section(output: str, title: str) -> str:
    return output.partition(f"- {title} -")[2].partition("\n---")[0].partition("\n===")[0]


def test_the_configured_manifests_are_installed(output: str):
    assert "PASSED test_it.py::test_manifests" in output


def test_the_reset_comes_before_the_fixtures_that_are_listed_first(output: str):
    assert "PASSED test_it.py::test_clean" in output


def test_the_servers_packages_do_not_hide_those_of_the_project(output: str):
    assert "PASSED test_it.py::test_imports" in output


def test_a_test_that_needs_real_pods_is_skipped(output: str):
    assert "needs real pods: run pytest with --steersman-lab" in output


def test_a_failure_explains_only_its_own_unhealthy_pod(output: str):
    why = section(output, "steer why")
    assert ("steer why pod/picky" in why, "Cause:" in why, "earlier" in why) == (True, True, False), output


def test_a_failure_lists_only_its_own_warnings_from_both_protocols(output: str):
    requests = [line.partition(":")[0] for line in section(output, "API warnings").splitlines()[1:]]
    assert requests == ["Create pod/picky", "GET /api/v1/endpoints"], output


def test_a_given_cluster_is_not_reset(cluster: Cluster, tmp_path: Path):
    cluster.client.create(named("ConfigMap", "precious"))

    output = run_pytest(
        tmp_path, TESTS, f"--steersman-kubeconfig={cluster.kubeconfig}", "-k", "clean or steers or real"
    )

    assert "1 passed, 2 skipped" in output
    assert cluster.client.get("configmaps", "precious")


def test_a_project_without_the_fixture_imports_nothing_else(tmp_path: Path):
    tests = """
        import sys

        def test_it():
            assert [name for name in sys.modules if "steersman" in name or "grpc" in name] == ["pytest_steersman"]
    """
    assert "1 passed" in run_pytest(tmp_path, tests)


def test_the_client_alone_says_what_to_install(tmp_path: Path):
    tests = """
        import sys

        sys.modules["steersman_control"] = None

        def test_it(steersman_cluster):
            pass
    """
    assert "only the client is installed: run `pip install .`" in run_pytest(tmp_path, tests)


@pytest.mark.release
def test_a_tilde_in_the_kubeconfigs_path_is_the_home_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    output = run_pytest(tmp_path, TESTS, "--steersman-kubeconfig=~/missing", "-x")
    assert f"the kubeconfig {tmp_path}/home/missing does not exist" in output


def test_an_empty_option_does_not_select_simulated_pods(tmp_path: Path):
    assert "--steersman-kubeconfig must not be empty" in run_pytest(tmp_path, TESTS, "--steersman-kubeconfig=")


def test_a_rule_that_matched_nothing_is_a_warning_of_its_test(output: str):
    warning = output.partition("warnings summary")[2].partition("test_rule_matches_nothing")[2].partition("\n\n")[0]
    assert '{"image":"migrate:*","exitCode":1}' in warning
    assert "did not match container c of pod migrate (image shop/migrate:1)" in warning
    assert "never-used" not in warning


def test_the_rules_of_a_wider_fixture_are_judged_after_all_tests(output: str):
    assert output.count('the rule {"image":"never-used"') == 1
    assert 'the rule {"image":"used-later"' not in output


def test_a_failed_test_is_told_that_its_pods_neither_answer_nor_finish(output: str):
    assert output.count("- simulated pods -") == 1  # the other failed test started no pod
    note = section(output, "simulated pods")
    assert "never answer" in note
    assert "/task" in note.partition("never finish")[2]
    assert "/migrate" not in note


STRICT_TESTS = """
    import pytest

    @pytest.fixture(autouse=True)
    def rules(steersman_cluster, steersman_namespace):
        steersman_cluster.simulate_pods(steersman_namespace, image="used-once", log="hello")
        steersman_cluster.simulate_pods(steersman_namespace, image="never-used", log="hello")

    def test_without_a_pod():
        pass

    def test_with_a_pod(steersman_cluster, steersman_namespace):
        spec = {"containers": [{"name": "c", "image": "used-once"}]}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec}
        steersman_cluster.client.create(pod, namespace=steersman_namespace)
        steersman_cluster.client.wait("pods", "web", "Ready", steersman_namespace)

    def test_typo(steersman_cluster, steersman_namespace):
        steersman_cluster.simulate_pods(steersman_namespace, image="typo", exit_code=1)

    def test_last():
        pass
"""


@pytest.mark.release
def test_with_warnings_as_errors_only_a_tests_own_unused_rule_fails_it(tmp_path: Path):
    output = run_pytest(tmp_path, STRICT_TESTS, "-W", "error")
    errors = [line.split()[1] for line in output.splitlines() if line.startswith("ERROR ")]
    assert errors == ["test_it.py::test_typo"], output
    assert output.count('the rule {"image":"never-used"') == 1
    assert 'the rule {"image":"used-once"' not in output
