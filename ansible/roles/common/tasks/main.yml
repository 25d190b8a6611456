- name: Run the preflight checks
  ansible.builtin.import_tasks: look.yml
  tags: [always]

- name: Check what the monitoring host would expose
  ansible.builtin.include_role: { name: monitoring, tasks_from: exposure }
  when: inventory_hostname in groups['monitoring'] | default([])

- name: Check that the shared volumes' data would not cross the internet
  ansible.builtin.assert:
    that: steersman_allow_clear_text | bool or ends | length < 2 or ends | map('steersman_is_public') | list is not any
    fail_msg: >-
      {{ inventory_hostname }}: NFS would send the shared volumes' data between {{ ends | join(' and ') }} in clear text, and
      trust the sender's address. Give these hosts private addresses, or empty the group storage. To accept that, set
      `steersman_allow_clear_text: true` in the inventory
    quiet: true
  vars:
    ends: "{{ [inventory_hostname, groups['storage'][0]] | unique | map('extract', hostvars, 'steersman_address') | list }}"
  when: groups['storage'] | default([]) | length > 0 and inventory_hostname in groups['nodes'] | default([])

- name: Choose the release
  ansible.builtin.import_tasks: choose-release.yml
  tags: [always]

- name: Create the cluster's secrets on this machine
  ansible.builtin.import_tasks: secrets.yml

- name: Check a change of version
  ansible.builtin.import_tasks: version.yml
  tags: [always]

- name: Install packages
  ansible.builtin.import_tasks: packages.yml
  environment: { SYSTEMD_BUS_TIMEOUT: "120" }
  vars:
    packages_missing: "{{ common_look.missing + ([] if common_look.pythons else [common_python]) }}"

- name: Install the release
  ansible.builtin.import_tasks: release.yml

- name: Install the container runtime, configure the kernel and the clock, and record the host's cluster
  environment: { SYSTEMD_BUS_TIMEOUT: "120" } # not on the play, because `raw` warns about an environment
  steersman_step:
    step: prepare
    host: "{{ steersman_host }}"
    settings:
      release: "{{ common_release.id }}"
      cluster: "{{ steersman_identity }}"
      runs_pods: "{{ inventory_hostname in groups['nodes'] | default([]) }}"
      modules: "{{ common_modules }}"
      sysctls: "{{ common_sysctls }}"
