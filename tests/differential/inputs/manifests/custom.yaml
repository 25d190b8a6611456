apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: databases.shop.example.test}
spec:
  group: shop.example.test
  scope: Namespaced
  names: {plural: databases, kind: Database}
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
        scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}
      additionalPrinterColumns:
        - {name: Engine, type: string, jsonPath: .spec.engine}
        - {name: Replicas, type: integer, jsonPath: .spec.replicas}
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              required: [engine]
              properties:
                engine:
                  type: string
                  enum: [sql, documents]
                  x-kubernetes-validations: [{rule: self == oldSelf, message: the engine is immutable}]
                replicas: {type: integer, minimum: 0, default: 1}
                paused: {type: boolean}
                storage: {x-kubernetes-int-or-string: true}
                comment: {type: string, nullable: true}
                parameters: {type: object, additionalProperties: {type: string}}
                selector: {type: object, additionalProperties: {type: string}, x-kubernetes-map-type: atomic}
                extensions: {type: array, items: {type: string}, x-kubernetes-list-type: set}
                args: {type: array, items: {type: string}}
                config: {type: object, x-kubernetes-preserve-unknown-fields: true}
                template: {type: object, properties: {metadata: {type: object}}}
                backup:
                  type: object
                  properties:
                    schedule: {type: string}
                    keep: {type: integer, default: 7}
                users:
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [name]
                  items:
                    type: object
                    required: [name]
                    properties:
                      name: {type: string}
                      roles: {type: array, items: {type: string}}
            status:
              type: object
              properties:
                replicas: {type: integer}
                phase: {type: string}
                conditions:
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    type: object
                    required: [type]
                    properties: {type: {type: string}, status: {type: string}}
---
apiVersion: shop.example.test/v1
kind: Database
spec:
  engine: sql
  replicas: 2
  storage: 10Gi
  parameters: {max_connections: "100"}
  selector: {tier: data}
  extensions: [search, maps]
  args: [--verbose]
  config: {log: {level: info, targets: [file]}}
  backup: {schedule: "@daily"}
  users: [{name: shop, roles: [read, write]}, {name: reports}]
---
apiVersion: shop.example.test/v1
kind: Database
spec: {engine: documents, paused: false, backup: {}, users: [], comment: null}
---
apiVersion: shop.example.test/v1
kind: Database
spec:
  engine: sql
  template: {metadata: {labels: {tier: data}}}
