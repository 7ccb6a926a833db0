services: {db: {image: pg}}
