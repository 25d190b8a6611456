# Made here, once, and never overwritten: whoever has this folder is the cluster's administrator.
- name: Create the cluster's CA
  ansible.builtin.command:
    cmd: "{{ steersman_tools }}/steer-control pki init --dir {{ steersman_secrets | quote }}/pki"
    creates: "{{ steersman_ca }}"
  delegate_to: localhost
  become: false
  run_once: true

- name: Create the administrator's certificate
  ansible.builtin.command:
    cmd: >-
      {{ steersman_tools }}/steer-control pki user --dir {{ steersman_secrets | quote }}/pki
      --ca-dir {{ steersman_secrets | quote }}/pki --name admin --group system:masters
    creates: "{{ steersman_secrets }}/pki/admin.crt"
  delegate_to: localhost
  become: false
  run_once: true

- name: Write the configurations for steer and kubectl
  steersman_files:
    files:
      - path: "{{ steersman_secrets }}/config.yaml"
        content: "{{ lookup('ansible.builtin.template', 'config.yaml.j2') }}"
        mode: "0600"
        owner: "{{ me }}"
      - path: "{{ steersman_secrets }}/kubeconfig"
        content: "{{ lookup('ansible.builtin.template', 'kubeconfig.j2') }}"
        mode: "0600"
        owner: "{{ me }}"
  vars:
    me: "{{ lookup('ansible.builtin.pipe', 'id --user --name') }}"
  delegate_to: localhost
  become: false
  run_once: true
