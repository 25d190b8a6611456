"""The rules for pod traffic, Services, proxies and the mesh."""
