//go:build !race

package brokertest

// RaceEnabled reports whether the tests, and so the binary, are built with the race detector.
const RaceEnabled = false
