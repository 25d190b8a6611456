FROM busybox
COPY page /www/cgi-bin/index.cgi
RUN chmod +x /www/cgi-bin/index.cgi
CMD ["httpd", "-f", "-p", "8000", "-h", "/www"]
