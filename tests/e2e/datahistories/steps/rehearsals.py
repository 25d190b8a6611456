"""A second cluster is restored from a backup, changes the data, and uses the same repository.

It is a real lab with one node, which exists only during the action.
"""

from __future__ import annotations

import shutil

import yaml

from tests.e2e.datahistories.cluster import SmallDiskLab
from tests.e2e.datahistories.contents import PLAIN, REHEARSED
from tests.e2e.datahistories.history import History
from tests.e2e.datahistories.steps import pruning
from tests.e2e.labs import raised
from tests.e2e.raised import Lab

NODE = "node-1"


def _same_name(user: History, lab: Lab) -> dict[str, str]:
    """The environment in which the rehearsal has the original's name, as it would on another machine."""
    name = user.cluster.lab.topology.name
    settings = yaml.safe_load(lab.config.read_text())["clusters"][lab.topology.name]
    file = lab.config.with_name("same-name.yaml")
    file.write_text(yaml.safe_dump({"current": name, "clusters": {name: settings}}))
    return {"STEERSMAN_CONFIG": str(file)}


def rehearse(user: History, backup: str, key: str) -> None:
    """Restore the cluster from a backup, write to a claim there, make a backup, and perhaps prune."""
    model, directory = user.model, user.directory / f"rehearsal-{user.model.steps}"
    directory.mkdir()
    if user.steer(f"backup restore {backup} --control-plane {directory}/restored").status:
        return
    model.begin(f"a rehearsal is started from {backup}")
    with raised("h", 1, 1, directory, "--offline", "--restore", f"{directory}/restored") as lab:
        rehearsal = SmallDiskLab(lab)
        environment = _same_name(user, lab) if user.chance(0.7) else {"STEERSMAN_CONFIG": str(lab.config)}

        def steer(command: str) -> int:
            return user.execute(command, rehearsal=environment).status

        try:
            lab.run("backup", "schedule", "delete")
            lab.steer("delete", "pods,deployments", "--all", "-n", user.namespace, "--force")
            for node in lab.client.list("nodes"):
                if node["metadata"]["name"] != NODE:
                    lab.client.delete("nodes", node["metadata"]["name"])
            steer(f"backup restore {backup} --all")
            saved, restored = user.repository.backups[backup].claims[key], rehearsal.look().claims.get(key)
            model.require(restored == saved, f"in the rehearsal, {key} has {restored} instead of {saved}")
            if restored != saved:
                return
            label = f"{REHEARSED}-{model.steps:03}-{PLAIN}"
            model.begin(f"in the rehearsal, a pod writes {label} to {key}")
            model.ancestry.parents[label] = rehearsal.write(key, label, long_path=False)
            rehearsal.stop(key)
            earlier = [*user.repository.backups.values()]
            for command in ["backup create", "backup prune --keep 1"][: user.random.randint(1, 2)]:
                steer(command)
                model.read_backups(rehearsal=rehearsal.look().volumes)
            pruning.judge(user, earlier)
        finally:
            rehearsal.disks[NODE].destroy()
            shutil.rmtree(directory / "restored")
