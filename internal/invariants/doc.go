// Package invariants turns on internal checks that panic. They run in builds with the race detector, and never in a release.
package invariants
