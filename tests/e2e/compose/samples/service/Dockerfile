FROM busybox
COPY serve /bin/serve
RUN chmod +x /bin/serve
HEALTHCHECK CMD wget -q -O /dev/null http://localhost:8000/
CMD ["serve"]
