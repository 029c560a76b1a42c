# Builds what a release consists of, as artifacts of the run. It publishes nothing, and so needs no secret and no right to write.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  IPFS: "1"

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  packages:
    needs: ci
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    # The programs must be built on the Debian release of the images.
    container:
      image: rust:1.95-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: The tag is the workspace's version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - uses: ./.github/actions/tools
      - run: make dist
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: dist/
          if-no-files-found: error

  images:
    needs: packages
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          name: packages
          path: dist
      - name: Images with the programs of the tarball
        run: |
          version=${GITHUB_REF_NAME#v}
          (cd dist && sha256sum --check SHA256SUMS)
          mkdir "$RUNNER_TEMP/tree" images
          tar -C "$RUNNER_TEMP/tree" --strip-components=1 -xf dist/distribute-*.tar.gz
          DFS_BIN_DIR=$RUNNER_TEMP/tree/bin DFS_IMAGE_TAG=$version make images
          docker save distribute/{server,metadata-server,chunk-server,gateway,ipfs-bridge,dfsctl}:"$version" |
            gzip -n >"images/distribute-$version-images.tar.gz"
          (cd images && sha256sum distribute-* >SHA256SUMS-images)
        shell: bash
      - uses: actions/upload-artifact@v4
        with:
          name: images
          path: images/
          if-no-files-found: error
