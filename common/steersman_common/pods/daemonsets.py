"""How a DaemonSet and its pods record the generation of its template. The API server counts it."""

from typing import Final

TEMPLATE_GENERATION: Final = "deprecated.daemonset.template.generation"  # an annotation of the DaemonSet
GENERATION_LABEL: Final = "pod-template-generation"  # the same number on its pods
