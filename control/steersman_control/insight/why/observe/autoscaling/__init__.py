"""HorizontalPodAutoscalers and their metrics."""
