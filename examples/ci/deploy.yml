# A GitHub Actions workflow that deploys `main`, and keeps a preview of each pull request.
# Copy it to .github/workflows/ in your project. "In a CI job" in docs/guides/remote-access.md has the set-up.
name: Deploy

on:
  push:
    branches: [main]
  pull_request:
    types: [opened, synchronize, reopened]
  # `pull_request` does not fire during a merge conflict, so it would miss the closing of such a pull request.
  # This event runs only the base's code. Never check out the pull request's code for it.
  pull_request_target:
    types: [closed]

permissions:
  contents: read

# One run at a time for production, and for each preview.
concurrency: deploy-${{ github.event.number || 'main' }}

env:
  STACK: shop
  PREVIEW: pr-${{ github.event.number }}

jobs:
  deploy:
    # Pull requests from forks and from Dependabot get no secrets, and so no preview.
    if: >-
      github.event_name == 'push' ||
      (github.event.pull_request.head.repo.full_name == github.repository &&
      github.event.pull_request.user.login != 'dependabot[bot]')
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

      - name: Deploy the preview
        if: github.event_name == 'pull_request'
        run: pyswarm deploy -p "$STACK" --preview "$PREVIEW" --timeout 10m

      - name: Remove the preview
        if: github.event_name == 'pull_request_target'
        run: pyswarm preview rm "$STACK" "$PREVIEW"

      - name: Deploy to production
        if: github.event_name == 'push'
        run: pyswarm deploy -p "$STACK" --atomic --timeout 10m
