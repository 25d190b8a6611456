# Replace the certificates and keys of members, nodes, the administrator and Prometheus, one host at a time, while the cluster
# serves. This is for keys that others may have seen. The CA stays. The old certificates of nodes, the administrator
# and Prometheus are revoked. Members and nodes renew their certificates by themselves;
# Prometheus' is good for a year, and site.yml renews it in its last quarter.
#   ansible-playbook rotate-certs.yml                     members, nodes, the administrator and Prometheus
#   ansible-playbook rotate-certs.yml --limit node-2,localhost
#   ansible-playbook rotate-certs.yml -e revoke_old=false   keep the old certificates of the administrator and Prometheus valid
- name: Check the inventory
  hosts: "{{ query('steersman_required_hosts', 'localhost:control:nodes:monitoring') }}"
  gather_facts: false
  tasks:
    - name: Check the variables
      ansible.builtin.import_role: { name: steersman, tasks_from: check }

- name: Rotate the administrator's certificate
  hosts: localhost
  connection: local
  gather_facts: false
  roles: [steersman]
  tasks:
    - name: Create and install a new certificate
      ansible.builtin.shell: |
        set -e
        cd {{ steersman_secrets | quote }}
        rm -rf new
        {{ steersman_tools | quote }}/steer-control pki user --dir new --ca-dir pki --name admin --group system:masters
        mv new/admin.key new/admin.crt pki/
        rmdir new
      changed_when: true

    - name: Revoke the administrator's old certificates
      ansible.builtin.command: "{{ steersman_steer }} user revoke admin --keep {{ steersman_secrets | quote }}/pki/admin.crt"
      changed_when: true
      when: revoke_old | default(true) | bool

- name: Rotate the members' certificates, one at a time
  hosts: control
  become: true
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  roles: [steersman]
  tasks:
    - name: Create a new key and certificate, and restart the member
      ansible.builtin.include_role: { name: control, tasks_from: turn }
      vars:
        control_new_key: true

- name: Rotate the nodes' certificates, one at a time
  hosts: nodes
  become: true
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  roles: [steersman]
  tasks:
    - name: Create a join token
      ansible.builtin.include_role: { name: node, tasks_from: token }

    # The agent makes a new key and trades the token for a certificate, as when it joined.
    - name: Restart the agent without its old certificate
      ansible.builtin.include_role: { name: node, tasks_from: turn }
      vars:
        node_new_key: true

- name: Rotate Prometheus' certificate
  hosts: monitoring
  become: true
  gather_facts: false
  roles:
    - role: monitoring
      monitoring_new_certificate: true
  post_tasks:
    - name: Revoke Prometheus' old certificates # noqa: run-once[task] - the play uses the default strategy
      ansible.builtin.command: >-
        {{ steersman_steer }} user revoke prometheus --keep {{ steersman_secrets | quote }}/monitoring/prometheus.crt
      changed_when: true
      delegate_to: localhost
      become: false
      run_once: true
      when: revoke_old | default(true) | bool
