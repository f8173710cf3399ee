//go:build !linux || portable

package owner

// Only Linux has capabilities. Elsewhere the process keeps none of root's rights.

func prepareCapabilities() {}

func keepCapabilities(bool) {}
