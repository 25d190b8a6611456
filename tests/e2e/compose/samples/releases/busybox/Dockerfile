FROM busybox
WORKDIR /app
COPY . .
