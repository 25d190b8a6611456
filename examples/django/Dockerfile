FROM python:3.15-alpine
WORKDIR /app
COPY requirements.txt .
RUN pip install -r requirements.txt
ENV DJANGO_SETTINGS_MODULE=shop.settings
COPY shop shop
