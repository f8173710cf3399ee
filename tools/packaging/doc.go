// Package packaging holds the sources of the Debian package, the container image and the deployment examples, and their tests.
//
// The script "build" makes a release's files. `make packaging` builds the amd64 packages and the image, installs them and uses them.
// Tests that need a container run only as root. Others cover the arm64 broker under qemu-user, a tarball for macOS,
// and `go install`, both of the module path and in a clone of a tag.
package packaging
