# Nodes that were added to the inventory join the cluster that stands. One alone: --limit node-4. Members of the control plane
# join by site.yml.
- name: Prepare the hosts
  hosts: nodes
  become: true
  environment: { SYSTEMD_BUS_TIMEOUT: "120" }
  gather_facts: false
  roles: [common]

- name: Run the nodes
  hosts: nodes
  become: true
  environment: { SYSTEMD_BUS_TIMEOUT: "120" }
  gather_facts: false
  roles: [node]

- name: Mount what nodes share
  hosts: nodes
  become: true
  gather_facts: false
  roles: [steersman]
  tasks:
    - name: Mount it where there is some
      ansible.builtin.include_role: { name: storage, tasks_from: node }
      when: groups['storage'] | default([]) | length > 0
