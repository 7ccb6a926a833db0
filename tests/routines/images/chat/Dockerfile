FROM debian-base
RUN apt-get install -y --no-install-recommends nodejs && apt-get clean && mkdir /app && echo 1 > /app/VERSION
COPY . /app
WORKDIR /app
USER nobody
EXPOSE 8000
CMD ["node", "server.mjs"]
