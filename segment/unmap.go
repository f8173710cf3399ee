//go:build !leases

package segment

const strictLeases = false
