FROM scenario
VOLUME /seed
