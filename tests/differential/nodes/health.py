"""The gRPC health server behind the pods' port 9090. It runs on the node, and programs/listen relays to it."""

from concurrent.futures import ThreadPoolExecutor

import grpc
from grpc_health.v1 import health, health_pb2, health_pb2_grpc

if __name__ == "__main__":
    servicer = health.HealthServicer()
    servicer.set("serving", health_pb2.HealthCheckResponse.SERVING)
    servicer.set("not-serving", health_pb2.HealthCheckResponse.NOT_SERVING)
    server = grpc.server(ThreadPoolExecutor(2))
    health_pb2_grpc.add_HealthServicer_to_server(servicer, server)
    server.add_insecure_port("0.0.0.0:9090")
    server.start()
    server.wait_for_termination()
