// Package packaging holds the sources of the Debian package, the container image and the deployment examples, and their tests.
//
// The script "build" makes a release's files. With SIZE=nightly, the tests build the amd64 packages and the image, install them and use them.
// That needs root and the programs that `.ci/run nightly` installs. The tests also cover
// the arm64 broker under qemu-user, a tarball for macOS, and `go install`, both of the module path and in a clone of a tag.
package packaging
