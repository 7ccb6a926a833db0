include: [inc.yml]
services: {db: {image: x}}
