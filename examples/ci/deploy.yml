# A GitHub Actions workflow that deploys `main`, and keeps a preview of each pull request.
# Copy it to .github/workflows/ in your project. "In a CI job" in docs/guides/remote-access.md has the set-up.
name: Deploy

on:
  push:
    branches: [main]
  pull_request:
    types: [opened, synchronize, reopened, closed]

permissions:
  contents: read

# One run at a time for production, and for each preview.
concurrency: deploy-${{ github.event.number || 'main' }}

env:
  STACK: shop
  PREVIEW: pr-${{ github.event.number }}

jobs:
  deploy:
    # A pull request from a fork gets no secrets.
    if: github.event_name == 'push' || github.event.pull_request.head.repo.full_name == github.repository
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5

      - name: Install pyswarm
        env:
          REPO: ${{ vars.PYSWARM_REPO }} # pyswarm's git URL with your cluster's version, as in URL@v0.9.0
        run: pipx install "git+$REPO"

      - name: Import the context
        env:
          CONTEXT: ${{ secrets.PYSWARM_CONTEXT }} # the content of the file from `pyswarm context export`
        run: |
          printenv CONTEXT | pyswarm context import prod -
          pyswarm context use prod

      - name: Deploy the preview
        if: github.event_name == 'pull_request' && github.event.action != 'closed'
        run: pyswarm deploy -p "$STACK" --preview "$PREVIEW" --timeout 10m

      - name: Remove the preview
        if: github.event.action == 'closed'
        run: pyswarm preview rm "$STACK" "$PREVIEW"

      - name: Deploy to production
        if: github.event_name == 'push'
        run: pyswarm deploy -p "$STACK" --atomic --timeout 10m
