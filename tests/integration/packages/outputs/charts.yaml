# What the commands that need no cluster print.
template one CHART --include-crds --is-upgrade --kube-version 1.30.2 -a a/v1,example.com/v1:
  exit_code: 0
  stdout: |
    ---
    # Source: sample/crds/samples.yaml
    apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata:
      name: samples.helm.example.com
    spec:
      group: helm.example.com
      scope: Namespaced
      names: {kind: Sample, plural: samples}
      versions:
      - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}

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
      values: "(cache=(enabled=bool:true global=(shards=float64:2 ) size=float64:64 ) global=(shards=float64:2 ) hosts=[(name=string:a port=float64:1 ) (name=string:b port=float64:2 ) ] limits=(memory=float64:2e+06 ) name=string:web size=float64:1 )"
      release: one true 1
      cluster: 1 true true
    ---
    # Source: sample/templates/tests/secret.yaml
    apiVersion: v1
    kind: Secret
    metadata:
      name: one-test
      annotations:
        helm.sh/hook: test

    ---
    # Source: sample/templates/values.yaml
    # A hook in the same file as an ordinary object.
    apiVersion: v1
    kind: ConfigMap
    metadata:
      name: one-hook
      annotations:
        helm.sh/hook: pre-install, Pre-Upgrade,pre-rollback
template CHART -f values/documents.yaml,values/hosts.yaml --set hosts[1].port=1000000,global.shards=7 --no-hooks:
  exit_code: 0
  stdout: |
    ---
    # Source: sample/templates/values.yaml
    apiVersion: v1
    kind: ServiceAccount
    metadata:
      name: release-name


    ---
    # Source: sample/charts/cache/templates/values.yaml
    apiVersion: v1
    kind: ConfigMap
    metadata:
      name: release-name-cache
    data:
      values: "(enabled=bool:true global=(shards=int64:7 ) size=float64:1000 )"

    ---
    # Source: sample/templates/values.yaml
    apiVersion: v1
    kind: ConfigMap
    metadata:
      name: release-name-values
    data:
      values: "(cache=(enabled=bool:true global=(shards=int64:7 ) size=float64:1000 ) global=(shards=int64:7 ) grid=[[float64:1 float64:2 ] [] ] hosts=[(name=string:c port=float64:3 ) (name=string:d port=int64:1000000 ) ] limits=(cpu=float64:0.5 ) mode=float64:420 name=string:web size=float64:1.2345678e+07 switch=bool:true text=string:two\nlines\n )"
      release: release-name false 1
      cluster: 1 false false
template CHART --set-json 'a=[1,2]' --set-string b=1 --set-literal c=d,e --set-file f=values/hosts.yaml --skip-tests:
  exit_code: 0
  stdout: |
    ---
    # Source: sample/templates/values.yaml
    apiVersion: v1
    kind: ServiceAccount
    metadata:
      name: release-name


    ---
    # Source: sample/charts/cache/templates/values.yaml
    apiVersion: v1
    kind: ConfigMap
    metadata:
      name: release-name-cache
    data:
      values: "(enabled=bool:true global=(shards=float64:2 ) size=float64:64 )"

    ---
    # Source: sample/templates/values.yaml
    apiVersion: v1
    kind: ConfigMap
    metadata:
      name: release-name-values
    data:
      values: "(a=[float64:1 float64:2 ] b=string:1 c=string:d,e cache=(enabled=bool:true global=(shards=float64:2 ) size=float64:64 ) f=string:hosts: [{name: c, port: 3}, {name: d}]\nlimits: {cpu: 0.5, memory: null}\nswitch: on\nmode: 0644\n global=(shards=float64:2 ) hosts=[(name=string:a port=float64:1 ) (name=string:b port=float64:2 ) ] limits=(memory=float64:2e+06 ) name=string:web size=float64:1 )"
      release: release-name false 1
      cluster: 1 false false
    ---
    # Source: sample/templates/values.yaml
    # A hook in the same file as an ordinary object.
    apiVersion: v1
    kind: ConfigMap
    metadata:
      name: release-name-hook
      annotations:
        helm.sh/hook: pre-install, Pre-Upgrade,pre-rollback
template CHART --set name=1 --skip-schema-validation -s 'templates/*.yaml':
  exit_code: 0
  stdout: |+
    ---
    # Source: sample/templates/values.yaml
    apiVersion: v1
    kind: ServiceAccount
    metadata:
      name: release-name
    ---
    # Source: sample/templates/values.yaml
    apiVersion: v1
    kind: ConfigMap
    metadata:
      name: release-name-values
    data:
      values: "(cache=(enabled=bool:true global=(shards=float64:2 ) size=float64:64 ) global=(shards=float64:2 ) hosts=[(name=string:a port=float64:1 ) (name=string:b port=float64:2 ) ] limits=(memory=float64:2e+06 ) name=int64:1 size=float64:1 )"
      release: release-name false 1
      cluster: 1 false false
    ---
    # Source: sample/templates/values.yaml
    # A hook in the same file as an ordinary object.
    apiVersion: v1
    kind: ConfigMap
    metadata:
      name: release-name-hook
      annotations:
        helm.sh/hook: pre-install, Pre-Upgrade,pre-rollback

lint CHART --with-subcharts --strict -o json:
  exit_code: 1
  stdout: |
    {
      "total_charts_linted": 2,
      "messages": [
        {
          "severity": 1,
          "path": "Chart.yaml",
          "error": "icon is recommended",
          "chart": "sample"
        },
        {
          "severity": 1,
          "path": "Chart.yaml",
          "error": "icon is recommended",
          "chart": "sample/charts/cache"
        },
        {
          "severity": 3,
          "path": "templates/",
          "error": "cache/templates/values.yaml:6:13\n  executing \"cache/templates/values.yaml\" at <include \"types\" .Values>:\n    error calling include:\ntemplate: no template \"types\" associated with template \"gotpl\"",
          "chart": "sample/charts/cache"
        }
      ],
      "errors": [
        "cache/templates/values.yaml:6:13\n  executing \"cache/templates/values.yaml\" at <include \"types\" .Values>:\n    error calling include:\ntemplate: no template \"types\" associated with template \"gotpl\""
      ]
    }
lint absent -o json:
  exit_code: 1
  stdout: |
    {
      "total_charts_linted": 0,
      "messages": [],
      "errors": [
        "unable to check Chart.yaml file in chart: stat absent/Chart.yaml: no such file or directory"
      ]
    }
show all CHART -o json:
  exit_code: 0
  stdout: |
    {
      "all": "apiVersion: v2\ndependencies:\n- condition: cache.enabled\n  name: cache\n  repository: \"\"\n  version: 1.0.0\nkubeVersion: '>=1.25.0-0'\nname: sample\nversion: 1.0.0\n\n---\nsize: 1\nname: web\nhosts:\n- {name: a, port: 1}\n- {name: b, port: 2}\nlimits: {memory: 2000000}\ncache: {enabled: true}\nglobal: {shards: 2}\n\n---\napiVersion: apiextensions.k8s.io/v1\nkind: CustomResourceDefinition\nmetadata:\n  name: samples.helm.example.com\nspec:\n  group: helm.example.com\n  scope: Namespaced\n  names: {kind: Sample, plural: samples}\n  versions:\n  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}\n\n"
    }
dependency list CHART -o json:
  exit_code: 0
  stdout: |
    {
      "dependencies": [
        {
          "name": "cache",
          "version": "1.0.0",
          "repository": "",
          "status": "unpacked"
        }
      ]
    }
