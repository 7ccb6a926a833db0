services:
  a:
    image: x
    environment: {HIGH: .inf, LOW: -.inf, NEITHER: .nan}
