"""Run one step of Steersman's installer, which is part of the release on the host (`installer/steersman_installer/steps.py`)."""

from __future__ import annotations

import glob
import json
import os

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = """
module: steersman_step
short_description: Run one step of Steersman's installer
options:
  step:
    description: The name of a function in C(installer/steersman_installer/steps.py).
    type: str
    required: true
  host:
    description: The host's name, address and directories, from the variable C(steersman_host).
    type: dict
    required: true
  settings:
    description: Further fields of the installer's C(Request).
    type: dict
  secrets:
    description: The fields that must not be logged.
    type: dict
"""
RETURN = """
changes:
  description: The paths and actions that changed the host.
  type: list
  returned: always
"""
# Imported objects live until exit. Scanning them for garbage would take a quarter of a short step's time.
PROGRAM = "import gc; gc.disable(); {}; gc.freeze(); gc.enable(); main()"


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "step": {"type": "str", "required": True},
            "host": {"type": "dict", "required": True},
            "settings": {"type": "dict", "default": {}},
            "secrets": {"type": "dict", "default": {}, "no_log": True},
        },
        supports_check_mode=True,
    )
    request = {"step": module.params["step"], "check": module.check_mode}
    for name in ("host", "settings", "secrets"):  # before version 2.19, Ansible turns null into ""
        request.update({key: value for key, value in module.params[name].items() if value not in (None, "")})
    home, release = request["home"], request.get("release", "")
    if module.check_mode and not os.path.exists(f"{home}/releases/{release}"):
        module.exit_json(changed=True, changes=[f"{home}/releases/{release}"])
    directory = f"{home}/releases/{release}" if release else f"{home}/current"
    if not os.path.exists(directory):
        module.fail_json(msg="Steersman is not installed on this host: run site.yml first")
    statement = "from steersman_installer.steps import main"
    if not glob.glob(f"{glob.escape(directory)}/lib/*/site-packages/steersman_installer"):
        statement = "from steersman_servers import installer_step as main"  # Serves 0.9.0: a host has its release
    command = [f"{directory}/bin/python3", "-I", "-c", PROGRAM.format(statement)]
    code, output, errors = module.run_command(command, data=json.dumps(request), expand_user_and_vars=False)
    if code != 0:
        module.fail_json(msg=f"the installer failed: {errors[-2000:]}")
    result = json.loads(output)
    for warning in result.pop("warnings"):
        module.warn(warning)
    (module.fail_json if result.pop("failed", False) else module.exit_json)(**result)


if __name__ == "__main__":
    main()
