# The secrets are created once on this machine, and never overwritten. Their directory gives full access to the cluster.
- name: Create the cluster's CA
  ansible.builtin.command:
    cmd: "{{ steersman_tools | quote }}/steer-control pki init --dir {{ steersman_secrets | quote }}/pki"
    creates: "{{ steersman_ca }}"
  register: common_new_ca
  delegate_to: localhost
  become: false
  run_once: true

- name: Create the administrator's certificate
  ansible.builtin.command:
    cmd: >-
      {{ steersman_tools | quote }}/steer-control pki user --dir {{ steersman_secrets | quote }}/pki
      --ca-dir {{ steersman_secrets | quote }}/pki --name admin --group system:masters
    creates: "{{ steersman_secrets }}/pki/admin.crt"
  delegate_to: localhost
  become: false
  run_once: true

- name: Check that the administrator's certificate is valid for three more months
  ansible.builtin.command: >-
    openssl x509 -noout -checkend {{ 90 * 86400 }} -in {{ steersman_secrets | quote }}/pki/admin.crt
  register: common_admin_valid
  changed_when: false
  failed_when: false
  delegate_to: localhost
  become: false
  run_once: true

- name: Renew the administrator's certificate
  ansible.builtin.command: "{{ steersman_tools | quote }}/steer-control pki renew {{ steersman_secrets | quote }}/pki/admin.crt"
  changed_when: true
  delegate_to: localhost
  become: false
  run_once: true
  when: common_admin_valid.rc | default(0) == 1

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
    me: "{{ lookup('ansible.builtin.pipe', 'id -un') }}"
  delegate_to: localhost
  become: false
  run_once: true
