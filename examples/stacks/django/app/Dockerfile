FROM debian-base
COPY requirements.txt /app/
RUN apt-get install -y --no-install-recommends curl python3-venv && rm -f /var/cache/apt/archives/*.deb \
    && python3 -m venv /opt/venv \
    && /opt/venv/bin/pip install --no-cache-dir -r /app/requirements.txt
ENV PATH=/opt/venv/bin:/usr/bin:/bin PYTHONUNBUFFERED=1 DJANGO_SETTINGS_MODULE=shop.settings
WORKDIR /app
USER nobody
EXPOSE 8000
CMD ["gunicorn", "--bind", "0.0.0.0:8000", "--threads", "4", "--preload", "shop.wsgi"]
COPY . .
