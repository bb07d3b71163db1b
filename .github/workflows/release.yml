# A tag such as v1.2.3 publishes a release. A manual run builds and tests the same files, and publishes nothing.
# "Releasing" in .ci/README.md has the procedure.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  gate:
    uses: ./.github/workflows/ci.yml

  check:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    outputs:
      version: ${{ steps.version.outputs.version }}
    steps:
      - uses: actions/checkout@v7
      - uses: dtolnay/rust-toolchain@1.100.1
      - name: The crates name their repository
        run: .ci/publish --check-repository
      - id: version
        run: echo "version=$(.ci/release version)" >>"$GITHUB_OUTPUT"
      - name: The tag matches the version
        if: github.event_name == 'push'
        run: test "$GITHUB_REF_NAME" = "v$(.ci/release version)"
      - name: The crates can be published in order
        run: .ci/publish --dry-run
      - run: .ci/run package
      # This step is last, so that a manual run without the secret still checks everything else.
      - name: The token for crates.io is present
        env:
          HAS_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN != '' }}
        run: |
          if [ "$HAS_TOKEN" != true ]; then
            echo "::error::The secret CARGO_REGISTRY_TOKEN is missing. Add a crates.io token to the repository's secrets."
            exit 1
          fi

  # Each target has a native runner, so that its archive can be tested.
  build:
    name: ${{ matrix.target }}
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    strategy:
      matrix:
        include:
          - { target: x86_64-unknown-linux-musl, os: ubuntu-24.04, image: amd64 }
          - { target: aarch64-unknown-linux-musl, os: ubuntu-24.04-arm, image: arm64 }
          - { target: x86_64-apple-darwin, os: macos-15-intel }
          - { target: aarch64-apple-darwin, os: macos-15 }
    env:
      TARGET: ${{ matrix.target }}
      ARCH: ${{ matrix.image }}
    steps:
      - uses: actions/checkout@v7
      - uses: dtolnay/rust-toolchain@1.100.1
        with:
          targets: ${{ matrix.target }}
      - if: contains(matrix.target, 'musl')
        run: sudo apt-get update && sudo apt-get install --yes musl-tools
      - run: .ci/release "$TARGET"
      - run: .ci/release quick-start target/dist/*.tar.gz
      - run: .ci/release restore target/dist/*.tar.gz
      - uses: actions/upload-artifact@v7
        with:
          name: archive-${{ matrix.target }}
          path: target/dist
      - name: Build an image from the archive's binary
        if: matrix.image
        run: |
          mkdir target/binary
          tar -xzf target/dist/*.tar.gz -C target/binary --strip-components 1
          docker build -f drivers/agent/packaging/Dockerfile --build-context binary=target/binary -t "bruit:$ARCH" .
          docker run --rm "bruit:$ARCH" version
          docker save -o "target/image-$ARCH.tar" "bruit:$ARCH"
      - if: matrix.image
        uses: actions/upload-artifact@v7
        with:
          name: image-${{ matrix.image }}
          path: target/image-*.tar

  image:
    if: github.event_name == 'push'
    needs: [gate, check, build]
    runs-on: ubuntu-latest
    timeout-minutes: 15
    permissions:
      packages: write
    env:
      VERSION: ${{ needs.check.outputs.version }}
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: image-*
          merge-multiple: true
      - env:
          TOKEN: ${{ github.token }}
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/bruit:$VERSION
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          for arch in amd64 arm64; do
            docker load -i "image-$arch.tar"
            docker tag "bruit:$arch" "$image-$arch"
            docker push "$image-$arch"
          done
          docker buildx imagetools create -t "$image" "$image-amd64" "$image-arm64"

  archives:
    if: github.event_name == 'push'
    needs: [gate, check, build]
    runs-on: ubuntu-latest
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: archive-*
          merge-multiple: true
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum -c ./*.sha256
          changelog=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes "See the [changelog]($changelog)." ./*.tar.gz ./*.sha256

  # A published crate cannot be replaced, so this job runs last. After a failure, run it again: it skips the published crates.
  crates:
    needs: [image, archives]
    runs-on: ubuntu-latest
    # crates.io accepts a burst of five new crates, and then one every ten minutes. Nine crates therefore wait for 40 minutes,
    # and Cargo compiles each of them before its upload.
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
      - uses: dtolnay/rust-toolchain@1.100.1
      - run: .ci/publish
        env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}
