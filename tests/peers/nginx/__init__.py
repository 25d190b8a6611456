"""Sends the same requests to Debian's nginx and to Envoy, for the same Ingresses, and compares.

cases      Ingresses, requests, and the differences that the reference lists
template   an nginx.conf with the directives that ingress-nginx 1.15 generates for those Ingresses
wire       the backends, the client, and what is observed of an exchange
compare    runs both proxies
"""
