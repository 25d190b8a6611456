# Each instruction costs a layer, so the settings are in the Compose file.
FROM python:3.15-alpine
COPY shop /app/shop
