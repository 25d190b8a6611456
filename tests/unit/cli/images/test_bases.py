from steersman_cli.images.bases import base_images

DOCKERFILE = """
# FROM commented
ARG VERSION=1.35 BASE="alpine"
ARG TOOL
from --platform=$BUILDPLATFORM busybox:${VERSION} AS first
FROM \\
    $BASE
FROM ${TOOL:-debian}:12
COPY --from=quay.io/a/b:1 /a /b
RUN --mount=type=bind,from=golang,target=/go echo busybox
"""


def test_base_images_are_found_with_their_arguments_filled_in():
    names = {name.familiar for name in base_images(DOCKERFILE, {"VERSION": "1.36"})}
    assert names == {"busybox:1.36", "alpine:latest", "debian:12", "quay.io/a/b:1", "golang:latest"}
