// Package floods tests that no client can take the broker down. Each test lets one client grow something as far as it can, in a broker
// with 256 MiB of memory, while a client of another virtual host must keep working.
//
// The tests are apart from package e2e because the race detector, which that package runs with, multiplies the memory in use.
//
// Only root can create the control group; for other users the broker gets the equivalent --memory-limit.
package floods
