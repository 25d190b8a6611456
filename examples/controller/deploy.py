from website import Website, websites

from steersman import Client
from steersman.controller import manifests

with Client.connect() as client:
    client.apply([Website.crd(), *manifests(websites, image="websites:1", namespace="default")], check=True)
