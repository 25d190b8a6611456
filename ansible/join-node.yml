# Join the inventory's new nodes to an existing cluster. For a single node, add --limit node-4. To add members of the
# control plane, use site.yml.
- name: Check the inventory
  hosts: "{{ query('steersman_required_hosts', 'nodes') }}"
  gather_facts: false
  tasks:
    - name: Check the variables
      ansible.builtin.import_role: { name: steersman, tasks_from: check }

- name: Prepare the hosts
  hosts: nodes
  become: true
  gather_facts: false
  roles: [common]

- name: Set up the nodes
  hosts: nodes
  become: true
  environment: { SYSTEMD_BUS_TIMEOUT: "120" }
  gather_facts: false
  roles: [node]

- name: Mount the shared storage
  hosts: nodes
  become: true
  gather_facts: false
  roles: [steersman]
  tasks:
    - name: Mount the shared storage if it is configured
      ansible.builtin.include_role: { name: storage, tasks_from: node }
      when: groups['storage'] | default([]) | length > 0
