services: {a: {image: x, environment: {ZERO: -0}}}
