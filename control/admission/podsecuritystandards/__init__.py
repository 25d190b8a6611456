"""PodSecurity: namespace labels select the Pod Security Standard that pods must meet.

    standards.py    every check of the Pod Security Standards, as pure functions from a pod to a reason and a detail
    policy.py       levels and versions: what labels and the configuration demand

The admission step that applies them is `control.admission.podsecurity`.

Source: Kubernetes' Pod Security Standards and Pod Security Admission (KEP-2579), messages included.
"""
