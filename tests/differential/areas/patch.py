"""Merge patches, JSON patches and strategic merge patches of one object."""

from __future__ import annotations

from tests.differential.engine.documents import ABSENT, FieldPath, Json, edited, json_pointer, lookup, setting, walk
from tests.differential.engine.steps import Sequence, Step
from tests.differential.inputs.editor import Editor
from tests.differential.inputs.subject import Subject, live_object

OPTIONS = ({"dryRun": "All"}, {"fieldManager": "manager-b"}, {"fieldValidation": "Strict"})


def sequence(subject: Subject) -> Sequence:
    editor, rng = subject.editor, subject.editor.rng
    live = yield from subject.create()
    if live is None:
        return
    for _ in range(rng.randint(3, 7)):
        is_strategic = not subject.kind.is_custom and rng.random() < 0.6
        patch_type = "strategic" if is_strategic else rng.choice(("merge", "json"))
        if patch_type == "json":
            patch = _json_patch(editor, live)
        elif is_strategic and rng.random() < 0.5:
            patch = _patch_with_directive(editor, live)
        else:
            edit = editor.edit(live)
            patch = editor.patch_for(edited(live, edit), edit["at"], patch_type)
        step = Step(patch_type, subject.path, patch, rng.choice(OPTIONS) if rng.random() < 0.4 else {})
        response = yield step
        if response.ok and not step.is_dry_run:
            live = live_object(response)
    yield Step("again")
    yield Step("get", subject.path)


def _patch_with_directive(editor: Editor, live: Json) -> Json:
    path, old = _choose_container(editor, live)
    fields = editor.rng.choice(_directives(editor, path, old))
    if len(path) == 1:
        return fields
    parent_path = path[:-1]
    if isinstance(parent_path[-1], int):
        parent = lookup(live, parent_path)
        fields = {key: parent.get(key) for key in editor.merge_keys(path[:-2], "strategic")} | fields
    return editor.patch_for(edited(live, setting(parent_path, fields)), parent_path, "strategic")


def _choose_container(editor: Editor, live: Json) -> tuple[FieldPath, Json]:
    """Choose a field that holds an object or a list, preferably a list that is merged."""
    containers, merged_lists = [], []
    for path, value in walk(live):
        if value and isinstance(value, dict | list) and isinstance(path[-1], str) and path != ["metadata"]:
            containers.append((path, value))
            if editor.merge_keys(path, "strategic") or path[-1] == "finalizers":
                merged_lists.append((path, value))
    if merged_lists and editor.rng.random() < 0.7:
        return editor.rng.choice(merged_lists)
    return editor.rng.choice(containers or [(["metadata", "finalizers"], ["example.test/a"])])


def _directives(editor: Editor, path: FieldPath, old: Json) -> list[Json]:
    """Return possible patches of the field's parent."""
    rng, name = editor.rng, path[-1]
    set_order = f"$setElementOrder/{name}"
    if isinstance(old, dict):
        kept = rng.sample(sorted(old), rng.randint(1, len(old)))
        return [
            {name: {"$patch": "replace"} | {key: old[key] for key in kept}},
            {name: {"$patch": "delete"}},
            {name: {"$retainKeys": kept}},
        ]
    if keys := editor.merge_keys(path, "strategic"):
        (key,) = keys
        order = [{key: item.get(key)} for item in rng.sample(old, len(old))]
        patches = [
            {name: [order[0] | {"$patch": "delete"}]},
            {name: [old[0], {"$patch": "replace"}]},
            {set_order: order},
        ]
        if isinstance(new := editor.value([*path, 0]), dict):
            patches.append({name: [new], set_order: [{key: new.get(key)}, *order[rng.randint(0, 1) :]]})
            patches.append({name: [new, old[-1]]})
        return patches
    if isinstance(old[0], dict):
        return [{name: old[:1]}]
    return [{f"$deleteFromPrimitiveList/{name}": old[:1]}, {set_order: old[::-1]}]


def _json_patch(editor: Editor, live: Json) -> list[Json]:
    rng, edit = editor.rng, editor.edit(live)
    pointer = json_pointer(edit["at"])
    if "to" not in edit:
        return [{"op": "remove", "path": pointer}]
    old = lookup(live, edit["at"])
    write = {"op": "add" if old == ABSENT else rng.choice(("add", "replace")), "path": pointer, "value": edit["to"]}
    test = {"op": "test", "path": pointer, "value": None if old == ABSENT else old}
    patches = [[write], [test, write]]
    if editor.odd:
        source = json_pointer(editor.edit(live)["at"])
        odd_index = json_pointer([*edit["at"][:-1], rng.choice(("-", "-1", "00"))])
        patches.append([{"op": rng.choice(("move", "copy")), "from": source, "path": pointer}])
        patches.append([write | {"op": "replace"}])
        patches.append([write | {"path": odd_index}])
    return rng.choice(patches)
