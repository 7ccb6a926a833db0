# A GitHub Actions workflow that deploys `main`.
# Copy it to .github/workflows/ in your project. "In a CI job" in docs/guides/remote-access.md has the set-up.
# Its user needs only the deployer role: `pyswarm user create ci --role deployer=shop`. A deploy with a risk then exits
# with 4, and is left to a person.
#
# It makes no previews, because a branch's job could read production's values with this credential. For previews, let
# the cluster follow the repository instead: see "One for each branch" in docs/guides/previews.md.
name: Deploy

on:
  push:
    branches: [main]

permissions:
  contents: read

concurrency: deploy # one run at a time

env:
  STACK: shop

jobs:
  deploy:
    environment: production # it holds the secret, and admits only the branch `main`
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5

      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"

      - name: Install pyswarm
        env:
          REPO: ${{ vars.PYSWARM_REPO }} # pyswarm's git URL with your cluster's version, as in URL@v0.11.0
        run: pipx install --python python3.15 "git+$REPO"

      - name: Import the context
        env:
          CONTEXT: ${{ secrets.PYSWARM_CONTEXT }} # the content of the file from `pyswarm context export`
        run: |
          printenv CONTEXT | pyswarm context import prod -
          pyswarm context use prod

      - name: Deploy to production
        run: pyswarm deploy -p "$STACK" --atomic --timeout 10m
