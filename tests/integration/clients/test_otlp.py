"""A trace reaches an OTLP endpoint, as OpenTelemetry's own messages."""

from __future__ import annotations

import datetime as dt
import gzip
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

from steersman.traces import Span, Trace
from steersman_cli.otlp import export

START, END = "2026-01-01T12:00:00.000000Z", "2026-01-01T12:00:02.500000Z"


def test_a_trace_is_sent_with_its_times_and_parents(monkeypatch):
    got = []

    class Collector(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            packed = self.headers.get("Content-Encoding") == "gzip"
            got.append(ExportTraceServiceRequest.FromString(gzip.decompress(body) if packed else body))
            self.send_response(200)
            self.end_headers()

        def log_message(self, *_):
            """Say nothing."""

    with HTTPServer(("127.0.0.1", 0), Collector) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", f"http://127.0.0.1:{server.server_port}")
        pod = Span(name="pod web", kind="pod", start=START, end=END)
        whole = Span(name="alice created Deployment web", kind="change", start=START, end=END, spans=(pod,))
        found = Trace(revision=7, actor="user:alice", span=whole, seconds=2.5, done=True)
        assert export(found, dt.datetime.now(dt.UTC)) == 2
        server.shutdown()
    spans = {span.name: span for span in got[0].resource_spans[0].scope_spans[0].spans}
    inner, outer = spans["pod web"], spans["alice created Deployment web"]
    assert inner.parent_span_id == outer.span_id
    assert inner.end_time_unix_nano - inner.start_time_unix_nano == 2_500_000_000
