"""Controllers of Services: EndpointSlices, Endpoints and load balancer addresses."""
