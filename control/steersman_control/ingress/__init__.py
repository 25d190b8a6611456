"""Translates Ingresses and Gateway API objects into the ports, hosts and routes of every node's proxy.

    ingresses      translates each Ingress into rules
    joining        joins those rules into route tables
    translations   caches the translation of each Ingress
    nginx          ingress-nginx's annotations and settings
    traefik        Traefik's annotations and defaults
    gateway        the Gateway API
    rules          orders the rules that match the same request
    restrictions   closes the paths of restricted routes that cannot be served
    claims         describes what an object requests on a shared host
    ownership      decides which namespace gets a claim; `ledger` stores the decisions
    reach          limits the backends that a namespace may use
    assembly       combines all translations into tables and ports
    acme           obtains certificates
    differences    the checks behind `steer ingress check`

`steersman_common.components.ingressclass` decides which Ingresses are served.
Translation is pure. `steersman_control.ingress.controller` watches the objects, updates the nodes and writes the objects' status.

The leader builds one model of ports, hosts and routes, which the mesh uses too, and each agent generates Envoy's
resources from it. If the agents translated the objects, every node would repeat the work, and the leader would still
need it for the statuses. If the leader generated Envoy's resources, every change of an endpoint or a certificate would
pass through it.
"""
