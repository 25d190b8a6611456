# What people do with Ansible's kubernetes.core; run by test_clients.py with `ns`, `node` and `image`.
- hosts: localhost
  connection: local
  gather_facts: false
  vars:
    # With ansible-core 2.19 or later, the option `template` of Debian's collection leaves the variables as they are.
    deployment: "{{ lookup('template', 'deployment.yaml.j2') | from_yaml }}"
  tasks:
    - name: a deployment from a template, waited for
      kubernetes.core.k8s:
        state: present
        namespace: "{{ ns }}"
        definition: "{{ deployment }}"
        wait: true
        wait_sleep: 1
        wait_timeout: 150
      register: made
    - name: again, which changes nothing
      kubernetes.core.k8s: {state: present, namespace: "{{ ns }}", definition: "{{ deployment }}"}
      register: again
    - assert: {that: [made is changed, again is not changed]}
    - name: server-side
      kubernetes.core.k8s:
        namespace: "{{ ns }}"
        apply: true
        server_side_apply: {field_manager: play}
        definition: {apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {a: "1"}}
    - name: patched
      kubernetes.core.k8s_json_patch:
        {kind: ConfigMap, namespace: "{{ ns }}", name: settings, patch: [{op: replace, path: /data/a, value: "2"}]}
    - name: read
      kubernetes.core.k8s_info: {kind: ConfigMap, namespace: "{{ ns }}", name: settings}
      register: settings
    - assert: {that: ["settings.resources[0].data.a == '2'"]}
    - name: scaled
      kubernetes.core.k8s_scale:
        kind: Deployment
        api_version: apps/v1
        namespace: "{{ ns }}"
        name: web
        replicas: 2
        wait_sleep: 1
        wait_timeout: 150
    - name: pods
      kubernetes.core.k8s_info:
        kind: Pod
        namespace: "{{ ns }}"
        label_selectors: [app=web]
        wait: true
        wait_sleep: 1
        wait_timeout: 150
      register: pods
    - assert: {that: ["pods.resources | length == 2"]}
    - name: a command
      kubernetes.core.k8s_exec:
        namespace: "{{ ns }}"
        pod: "{{ pods.resources[0].metadata.name }}"
        command: "sh -c 'echo hello; exit 3'"
      register: said
      ignore_errors: true
    - assert: {that: ["said.stdout == 'hello\n'", "said.rc == 3"]}
    - name: log
      kubernetes.core.k8s_log: {namespace: "{{ ns }}", label_selectors: [app=web]}
      register: log
      until: "'started' in log.log"  # a Ready container may not have written yet
      retries: 150
      delay: 1
    - name: cluster
      kubernetes.core.k8s_cluster_info: {}
      register: info
    - assert: {that: ["'apps/v1' in info.apis"]}
    - name: tainted
      kubernetes.core.k8s_taint: {name: "{{ node }}", taints: [{effect: NoSchedule, key: play}]}
    - name: untainted
      kubernetes.core.k8s_taint: {name: "{{ node }}", state: absent, taints: [{effect: NoSchedule, key: play}]}
    - name: drained
      kubernetes.core.k8s_drain:
        name: "{{ node }}"
        state: drain
        delete_options:
          ignore_daemonsets: true
          force: true
          delete_emptydir_data: true
          terminate_grace_period: 1
          wait_sleep: 1
    - name: uncordoned
      kubernetes.core.k8s_drain: {name: "{{ node }}", state: uncordon}
    - name: gone
      kubernetes.core.k8s:
        kind: Deployment
        api_version: apps/v1
        namespace: "{{ ns }}"
        name: web
        state: absent
        wait: true
        wait_sleep: 1
        wait_timeout: 150
