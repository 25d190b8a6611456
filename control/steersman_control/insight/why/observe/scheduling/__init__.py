"""Why a pod has no node, or has this one."""
