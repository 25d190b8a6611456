# What these commands print with -o json, in this order. Scripts rely on the keys.
upgrade --install one CHART --set size=1000000 --labels team=a --timeout 300:
  name: one
  namespace: web
  revision: 1
  status: deployed
  notes: |
    Installed one.
  deployed_at: TIME OR VERSION
  chart_name: sample
  chart_version: 1.0.0
  labels:
    team: a
  manifest: |
    ---
    # Source: sample/templates/values.yaml
    apiVersion: v1
    kind: ServiceAccount
    metadata:
      name: one


    ---
    # Source: sample/charts/cache/templates/values.yaml
    apiVersion: v1
    kind: ConfigMap
    metadata:
      name: one-cache
    data:
      values: "(enabled=bool:true global=(shards=float64:2 ) size=float64:64 )"

    ---
    # Source: sample/templates/values.yaml
    apiVersion: v1
    kind: ConfigMap
    metadata:
      name: one-values
    data:
      values: "(cache=(enabled=bool:true global=(shards=float64:2 ) size=float64:64 ) global=(shards=float64:2 ) hosts=[(name=string:a port=float64:1 ) (name=string:b port=float64:2 ) ] limits=(memory=float64:2e+06 ) name=string:web size=int64:1000000 )"
      release: one false 1
      cluster: 1 false false
upgrade one CHART --reuse-values --set name=é --history-max 0 --no-hooks:
  name: one
  namespace: web
  revision: 2
  status: deployed
  notes: |
    Installed one.
  deployed_at: TIME OR VERSION
  chart_name: sample
  chart_version: 1.0.0
  labels:
    modifiedAt: TIME OR VERSION
    name: one
    owner: helm
    status: deployed
    team: a
    version: TIME OR VERSION
  manifest: |
    ---
    # Source: sample/templates/values.yaml
    apiVersion: v1
    kind: ServiceAccount
    metadata:
      name: one


    ---
    # Source: sample/charts/cache/templates/values.yaml
    apiVersion: v1
    kind: ConfigMap
    metadata:
      name: one-cache
    data:
      values: "(enabled=bool:true global=(shards=float64:2 ) size=float64:64 )"

    ---
    # Source: sample/templates/values.yaml
    apiVersion: v1
    kind: ConfigMap
    metadata:
      name: one-values
    data:
      values: "(cache=(enabled=bool:true global=(shards=float64:2 ) size=float64:64 ) global=(shards=float64:2 ) hosts=[(name=string:a port=float64:1 ) (name=string:b port=float64:2 ) ] limits=(memory=float64:2e+06 ) name=string:é size=float64:1e+06 )"
      release: one true 2
      cluster: 1 false false
test one:
  logs: ''
  release:
    name: one
    namespace: web
    revision: 2
    status: deployed
    notes: |
      Installed one.
    deployed_at: TIME OR VERSION
    chart_name: sample
    chart_version: 1.0.0
    labels:
      modifiedAt: TIME OR VERSION
      name: one
      owner: helm
      status: deployed
      team: a
      version: TIME OR VERSION
list:
  packages:
  - name: one
    namespace: web
    revision: 2
    status: deployed
    notes: |
      Installed one.
    deployed_at: TIME OR VERSION
    chart_name: sample
    chart_version: 1.0.0
    labels:
      modifiedAt: TIME OR VERSION
      name: one
      owner: helm
      status: deployed
      team: a
      version: TIME OR VERSION
get all one:
  config:
    name: é
    size: 1000000
  hooks:
  - name: one-test
    kind: Secret
    path: sample/templates/tests/secret.yaml
    manifest: |
      apiVersion: v1
      kind: Secret
      metadata:
        name: one-test
        annotations:
          helm.sh/hook: test
    events:
    - test
    last_run:
      started_at: TIME OR VERSION
      completed_at: TIME OR VERSION
      phase: Succeeded
    delete_policies:
    - before-hook-creation
  - name: one-hook
    kind: ConfigMap
    path: sample/templates/values.yaml
    manifest: |-
      # A hook in the same file as an ordinary object.
      apiVersion: v1
      kind: ConfigMap
      metadata:
        name: one-hook
        annotations:
          helm.sh/hook: pre-install, Pre-Upgrade,pre-rollback
    events:
    - pre-install
    - pre-upgrade
    - pre-rollback
    last_run:
      phase: ''
  info:
    first_deployed: TIME OR VERSION
    last_deployed: TIME OR VERSION
    description: Upgrade complete
    status: deployed
    notes: |
      Installed one.
  summary:
    name: one
    namespace: web
    revision: 2
    status: deployed
    notes: |
      Installed one.
    deployed_at: TIME OR VERSION
    chart_name: sample
    chart_version: 1.0.0
    labels:
      modifiedAt: TIME OR VERSION
      name: one
      owner: helm
      status: deployed
      team: a
      version: TIME OR VERSION
    manifest: |
      ---
      # Source: sample/templates/values.yaml
      apiVersion: v1
      kind: ServiceAccount
      metadata:
        name: one


      ---
      # Source: sample/charts/cache/templates/values.yaml
      apiVersion: v1
      kind: ConfigMap
      metadata:
        name: one-cache
      data:
        values: "(enabled=bool:true global=(shards=float64:2 ) size=float64:64 )"

      ---
      # Source: sample/templates/values.yaml
      apiVersion: v1
      kind: ConfigMap
      metadata:
        name: one-values
      data:
        values: "(cache=(enabled=bool:true global=(shards=float64:2 ) size=float64:64 ) global=(shards=float64:2 ) hosts=[(name=string:a port=float64:1 ) (name=string:b port=float64:2 ) ] limits=(memory=float64:2e+06 ) name=string:é size=float64:1e+06 )"
        release: one true 2
        cluster: 1 false false
get values one --all:
  cache:
    enabled: true
    global:
      shards: 2
    size: 64
  global:
    shards: 2
  hosts:
  - name: a
    port: 1
  - name: b
    port: 2
  limits:
    memory: 2000000
  name: é
  size: 1000000
get metadata one --revision 1:
  name: one
  chart: sample
  version: 1.0.0
  appVersion: ''
  labels:
    team: a
  dependencies:
  - name: cache
    version: 1.0.0
    repository: ''
    condition: cache.enabled
    enabled: true
  namespace: web
  revision: 1
  status: superseded
  deployedAt: TIME OR VERSION
  applyMethod: ssa
rollback one --no-hooks:
  name: one
  namespace: web
  revision: 3
  status: deployed
  notes: |
    Installed one.
  deployed_at: TIME OR VERSION
  chart_name: sample
  chart_version: 1.0.0
  labels:
    modifiedAt: TIME OR VERSION
    name: one
    owner: helm
    status: deployed
    team: a
    version: TIME OR VERSION
  manifest: |
    ---
    # Source: sample/templates/values.yaml
    apiVersion: v1
    kind: ServiceAccount
    metadata:
      name: one


    ---
    # Source: sample/charts/cache/templates/values.yaml
    apiVersion: v1
    kind: ConfigMap
    metadata:
      name: one-cache
    data:
      values: "(enabled=bool:true global=(shards=float64:2 ) size=float64:64 )"

    ---
    # Source: sample/templates/values.yaml
    apiVersion: v1
    kind: ConfigMap
    metadata:
      name: one-values
    data:
      values: "(cache=(enabled=bool:true global=(shards=float64:2 ) size=float64:64 ) global=(shards=float64:2 ) hosts=[(name=string:a port=float64:1 ) (name=string:b port=float64:2 ) ] limits=(memory=float64:2e+06 ) name=string:web size=int64:1000000 )"
      release: one false 1
      cluster: 1 false false
uninstall one --keep-history:
  packages:
  - one
history one:
  revisions:
  - name: one
    namespace: web
    revision: 1
    status: superseded
    notes: |
      Installed one.
    deployed_at: TIME OR VERSION
    chart_name: sample
    chart_version: 1.0.0
    labels:
      team: a
      name: one
      owner: helm
      status: superseded
      version: TIME OR VERSION
  - name: one
    namespace: web
    revision: 2
    status: superseded
    notes: |
      Installed one.
    deployed_at: TIME OR VERSION
    chart_name: sample
    chart_version: 1.0.0
    labels:
      team: a
      name: one
      owner: helm
      status: superseded
      version: TIME OR VERSION
  - name: one
    namespace: web
    revision: 3
    status: uninstalled
    notes: |
      Installed one.
    deployed_at: TIME OR VERSION
    chart_name: sample
    chart_version: 1.0.0
    labels:
      team: a
      name: one
      owner: helm
      status: uninstalled
      version: TIME OR VERSION
