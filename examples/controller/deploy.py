from website import Website, websites

from steersman import Client
from steersman.controller import manifests

with Client.connect() as client:
    objects = manifests(websites, image="websites:1", namespace="default", client=client)
    client.apply([Website.crd(), *objects], check=True)
