"""Only the gate's modules can destroy a user's data. An import contract protects the module `deletion` too."""

import ast
import re

import pytest

from tests.unit.source.modules import modules

DATA_CODE = re.compile(r"steersman_node\.volumes\.|steersman_storage\.(backup|volumes)\.|steersman_cli\.migration\.")
DESTRUCTIVE = re.compile(r"rm|-delete|forget|prune|wipefs|blkdiscard|mkfs\..*|rmtree")

# The modules that ask the gate before they act.
GATED = {"steersman_node.volumes.trash.erasure", "steersman_storage.backup.pruning.erasure"}
# The other modules that may use such a call, and what they use it on.
NOT_ON_USER_DATA = {
    "steersman_node.volumes.records.deletion": "what `erasure` and `staging` give it",
    "steersman_node.volumes.pods.atomicwriter": "the files of a ConfigMap or Secret",
    "steersman_node.volumes.diskimages.btrfs": "a new, temporary image",
    "steersman_node.volumes.copying.filecopy": "an unfinished temporary copy",
    "steersman_node.volumes.layouts.ext4": "a new, temporary image",
    "steersman_node.volumes.transfer.inodestore": "its own store, inside a temporary copy",
    "steersman_node.volumes.transfer.volumecopy": "its own probe for reflinks",
    "steersman_node.volumes.pods.volumes": "the emptyDir volumes of a deleted pod",
    "steersman_storage.backup.leaderjobs": "its own temporary directory",
}


def is_destructive(node):
    match node:
        case ast.Call(func=ast.Attribute(attr=name) | ast.Name(id=name), args=arguments):
            words = [
                part.value for argument in arguments for part in ast.walk(argument) if isinstance(part, ast.Constant)
            ]
            runs_one = name == "run" and any(DESTRUCTIVE.fullmatch(str(word)) for word in words)
            return runs_one or name == "rmtree"
    return False


def test_no_other_module_destroys_data():
    trees = {name: tree for name, tree in modules("rmtree", "run(") if DATA_CODE.match(name)}
    assert {name for name, tree in trees.items() if any(map(is_destructive, ast.walk(tree)))} == {
        *GATED,
        *NOT_ON_USER_DATA,
    }


def test_the_gated_modules_ask_the_gate():
    assert {name for name, _ in modules("decide(")} >= GATED


def facts_with_defaults(tree):
    """Yield the fields that have a default in the dataclasses and named tuples of a module."""
    for definition in ast.walk(tree):
        if not isinstance(definition, ast.ClassDef):
            continue
        for field in definition.body:
            if isinstance(field, ast.AnnAssign) and field.value is not None:
                yield f"{definition.name}.{ast.unparse(field.target)}"


GATE = {name: tree for name, tree in modules("def refusal(") if name.startswith("steersman_common.gate.")}


@pytest.mark.parametrize("name", sorted(GATE))
def test_no_fact_of_the_gate_has_a_default(name):
    assert list(facts_with_defaults(GATE[name])) == []
