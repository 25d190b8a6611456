"""Exports traces to the OTLP endpoint in OpenTelemetry's environment variables. Needs the `tracing` extra."""

from __future__ import annotations

import datetime as dt
from typing import Any

from steersman.clock import nanoseconds
from steersman.traces import Span, Trace


def export(found: Trace, now: dt.datetime) -> int:
    """Export a trace, and return the number of spans. Unfinished spans end at `now`.

    Raises:
        ValueError: OpenTelemetry is not installed.
        OSError: the endpoint did not accept the trace.
    """
    try:
        from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter  # noqa: PLC0415 - optional
        from opentelemetry.sdk.resources import Resource  # noqa: PLC0415
        from opentelemetry.sdk.trace import TracerProvider  # noqa: PLC0415
        from opentelemetry.sdk.trace.export import SimpleSpanProcessor, SpanExportResult  # noqa: PLC0415
        from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter  # noqa: PLC0415
    except ImportError as error:
        raise ValueError(
            "exporting traces needs OpenTelemetry: pip install opentelemetry-sdk opentelemetry-exporter-otlp-proto-http"
        ) from error
    recorder = InMemorySpanExporter()
    provider = TracerProvider(resource=Resource.create({"service.name": "steersman"}))
    provider.add_span_processor(SimpleSpanProcessor(recorder))
    _record(provider.get_tracer("steersman"), found.span, None, now)
    spans = recorder.get_finished_spans()
    exporter = OTLPSpanExporter()
    try:
        if exporter.export(spans) is not SpanExportResult.SUCCESS:
            raise OSError("the OTLP endpoint did not accept the trace")
    finally:
        exporter.shutdown()  # type: ignore[no-untyped-call]
    return len(spans)


def _record(tracer: Any, span: Span, parent: Any, now: dt.datetime) -> None:
    """Record a span and its children as OpenTelemetry spans."""
    from opentelemetry import trace  # noqa: PLC0415 - optional

    attributes = {"steersman.kind": span.kind, "steersman.object": span.object, "steersman.revision": span.revision}
    start_ns = nanoseconds(dt.datetime.fromisoformat(span.start))
    context = trace.set_span_in_context(parent) if parent is not None else None
    recorded = tracer.start_span(span.name, context=context, start_time=start_ns, attributes=attributes)
    for child in span.spans:
        _record(tracer, child, recorded, now)
    recorded.end(end_time=nanoseconds(dt.datetime.fromisoformat(span.end) if span.end else now))
