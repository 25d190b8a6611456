FROM python:3.15-slim
COPY steersman-*.whl website.py /app/
RUN pip install --no-cache-dir /app/*.whl
CMD ["python", "/app/website.py"]
