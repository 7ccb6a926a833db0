# Arranged like the official image: the first start copies WordPress into an anonymous volume, beside its uploads.
FROM debian-base
RUN apt-get install -y --no-install-recommends apache2 libapache2-mod-php php-xml wordpress \
        wordpress-theme-twentytwentythree \
    && apt-get clean && rm /var/www/html/index.html \
    && ln -sf /dev/stdout /var/log/apache2/access.log && ln -sf /dev/stderr /var/log/apache2/error.log \
    && echo 'Alias /about /app/about.php\n<Directory /app>\nRequire all granted\n</Directory>' \
        > /etc/apache2/conf-enabled/about.conf \
    && mkdir /app && echo 1 > /app/VERSION
COPY --chmod=755 about.php wp-config.php entrypoint /app/
ENV PHP_INI_SCAN_DIR=:/usr/local/etc/php/conf.d
WORKDIR /var/www/html
VOLUME /var/www/html
STOPSIGNAL SIGWINCH
EXPOSE 80
ENTRYPOINT ["/app/entrypoint"]
CMD ["apache2", "-DFOREGROUND"]
