# Builds the image and the packages for a tag such as v0.2.0, and attaches them to a draft release.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      - name: Check that the tag is the version
        run: deploy/package --check-tag "$GITHUB_REF_NAME"

      - name: Build the image
        run: docker build --file deploy/Dockerfile --tag vaultaire --tag "vaultaire:${GITHUB_REF_NAME#v}" .

      # The programs of the image need an older glibc than programs built on this runner would.
      - name: Package the programs of the image
        env:
          COMPRESSION_LEVEL: 9
        run: |
          container=$(docker create vaultaire)
          docker cp "$container:/usr/local/bin" "$RUNNER_TEMP/bin"
          deploy/package "$RUNNER_TEMP/out" "$RUNNER_TEMP/bin/vaultaire"

      - name: Start the image with the Compose file
        run: |
          VAULTAIRE_ROOT_SECRET_KEY=$(openssl rand -hex 20)
          export VAULTAIRE_ROOT_ACCESS_KEY=admin VAULTAIRE_ROOT_SECRET_KEY
          docker compose --file deploy/compose.yaml up --detach --wait
          curl --fail http://127.0.0.1:9000/minio/health/cluster
          docker compose --file deploy/compose.yaml down --volumes

      - name: Save the image
        working-directory: ${{ runner.temp }}/out
        shell: bash
        run: |
          version=${GITHUB_REF_NAME#v}
          archive=vaultaire-image-$version-$(uname -m).tar.gz
          docker save "vaultaire:$version" vaultaire:latest | gzip > "$archive"
          sha256sum "$archive" >> SHA256SUMS

      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes "$RUNNER_TEMP"/out/*
