apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: migrations.example.com
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Migration, plural: migrations}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              required: [script]
              properties:
                script: {type: string}
            status:
              type: object
              x-kubernetes-preserve-unknown-fields: true
