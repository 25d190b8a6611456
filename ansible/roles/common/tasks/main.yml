- name: Run the preflight checks
  ansible.builtin.import_tasks: look.yml
  tags: [always]

- name: Choose the release
  ansible.builtin.import_tasks: choose-release.yml
  tags: [always]

- name: Create the cluster's secrets on this machine
  ansible.builtin.import_tasks: secrets.yml

- name: Check a rollback
  ansible.builtin.import_tasks: rollback.yml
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
