# Adds HTTPS to the shop, on ports 80 and 443 of every node:
#
#   pyswarm stack deploy -c compose.yml -c https.yml shop
#   curl --cacert <(pyswarm domain ca) https://shop.localhost/api/products
#
# With a public name in place of shop.localhost, the certificate comes from Let's Encrypt.
services:
  web:
    x-pyswarm:
      domains: [shop.localhost]
