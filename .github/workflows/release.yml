# Builds the packages, tarballs, image and checksums of a tag, and attaches them to a draft release. See internal/dev/releases.md.
# 'make lint-workflow' checks this file, but it has never run on GitHub.
name: Release

on:
  push:
    tags: ['v*']

permissions: {}

defaults:
  run:
    shell: bash # sets pipefail

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 90 # five builds with a profile, and no cache
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # Go records the tag in the binary
          persist-credentials: false
      - name: Refuse a tag that disagrees with the source
        run: |
          version=$(tools/packaging/version tag "$GITHUB_REF_NAME")
          echo "VERSION=$version" >>"$GITHUB_ENV"
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x # go.mod would select 1.27.0, without the later security fixes
          check-latest: true
          cache: false
      - name: Build the packages and tarballs
        run: make release
        env:
          DPKG_DEB_COMPRESSOR_TYPE: xz # Debian 11 cannot read zstd, which is Ubuntu's default
      - name: Build the image
        run: |
          docker build -f tools/packaging/container/Dockerfile --build-arg VERSION -t "millrace:$VERSION" -t millrace .
          test "$(docker run --rm --entrypoint millrace millrace version)" = "millrace $VERSION"
          cd bin/release
          archive=millrace-$VERSION-image-amd64.tar.gz
          docker save "millrace:$VERSION" millrace:latest | gzip -n >"$archive"
          sha256sum "$archive" >>SHA256SUMS
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: bin/release
          if-no-files-found: error

  # Only this job may write, and it runs no code from the repository.
  draft:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      - name: Attach the files to a draft release, and check them as a user would
        run: |
          gh release create "$GITHUB_REF_NAME" ./* --draft --verify-tag --title "Millrace ${GITHUB_REF_NAME#v}" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
          gh release download "$GITHUB_REF_NAME" --dir downloaded
          cd downloaded
          sha256sum --check SHA256SUMS # fails if GitHub has renamed a file
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
