# Deploy an application, and wait until it runs. Objects that already match the manifests are not changed.
#   ansible-playbook deploy-app.yml -e app=../examples/guestbook [-e app_namespace=shop]
# In plays of your own, the modules of kubernetes.core do the same with KUBECONFIG={{ steersman_secrets }}/kubeconfig.
- name: Deploy an application
  hosts: localhost
  connection: local
  gather_facts: false
  vars:
    steer: "{{ steersman_steer }} --namespace {{ app_namespace | default('default') | quote }}"
  roles: [steersman]
  tasks:
    - name: Check the variables
      ansible.builtin.import_role: { name: steersman, tasks_from: check }

    - name: Validate the variable app
      ansible.builtin.assert:
        that: (app | default('/nowhere')) is exists
        fail_msg: >-
          Pass -e app=PATH, where PATH is a manifest or a directory of manifests. Not found: {{ app | default('(not set)') }}
        quiet: true

    - name: Apply the manifests
      ansible.builtin.command: "{{ steer }} apply -f {{ app | quote }} {{ '--dry-run server' if ansible_check_mode }}"
      register: applied
      changed_when: applied.stdout is search(' (created|configured)')
      check_mode: false

    - name: Wait for the workloads
      ansible.builtin.command: "{{ steer }} rollout status {{ item }} --timeout {{ rollout_timeout_s | default(300) }}"
      loop: >-
        {{ applied.stdout_lines | map('split', ' ') | map('first')
        | select('match', '(deployment|statefulset|daemonset)[.]apps/') }}
      changed_when: false

    - name: Print the result
      ansible.builtin.debug:
        msg: "{{ applied.stdout_lines }}"
