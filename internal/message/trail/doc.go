// Package trail reads the x-received-from header, in which federation links list the brokers that a message came through.
//
// The router of an upstream, the log tools and the link of a downstream all stop a message by this header, so they share one reading of
// it. The package does no I/O, starts no goroutines and does not allocate.
//
//	hops, visited := trail.Check(headers, "site-a", "/")
package trail
