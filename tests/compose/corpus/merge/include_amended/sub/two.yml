services:
  shared: {image: two, hostname: two}
