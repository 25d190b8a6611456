"""The Service proxy: routes traffic for Services to their endpoints, as kube-proxy does."""
