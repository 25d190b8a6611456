FROM cases.test/django
WORKDIR /app
ENV DJANGO_SETTINGS_MODULE=shop.settings
COPY . .
