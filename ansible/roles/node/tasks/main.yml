# Writes an agent's files, and starts the agents that are not serving. The others restart one at a time, in turn.yml.
- name: Stop in check mode if the certificates do not exist yet
  ansible.builtin.meta: end_host
  when: ansible_check_mode and steersman_ca is not file

- name: Read the hash of the cluster's CA
  ansible.builtin.command: "{{ steersman_tools | quote }}/steer-control pki hash --dir {{ steersman_secrets | quote }}/pki"
  register: node_ca_hash
  changed_when: false
  check_mode: false
  delegate_to: localhost
  become: false
  run_once: true

- name: Install the agent
  steersman_step:
    step: configure_agent
    host: "{{ steersman_host }}"
    settings: &agent
      release: "{{ common_release.id }}"
      ca_hash: "{{ node_ca_hash.stdout | trim }}"
      node_flags: "{{ steersman_node_flags }}"
      pods_cgroup: "{{ node_pods_cgroup }}"
      timeout_s: "{{ node_ready_s }}"
  register: node_installed

- name: Join a node that is new, or whose certificate has expired or was revoked
  when: node_installed.needs_token | default(false) and not ansible_check_mode
  block:
    - name: Create a join token
      ansible.builtin.import_tasks: token.yml

    - name: Start the agent with the token
      steersman_step:
        step: configure_agent
        host: "{{ steersman_host }}"
        settings:
          <<: *agent
          # New nodes join at the same time, so the cluster cannot tell one of them about the others.
          nodes: "{{ addresses if steersman_address | steersman_is_public and not common_look.has_joined else '' }}"
        secrets: { token: "{{ node_token.stdout_lines[0] }}" }
      vars:
        addresses: "{{ dict(groups['nodes'] | zip(groups['nodes'] | map('extract', hostvars, 'steersman_address'))) }}"
