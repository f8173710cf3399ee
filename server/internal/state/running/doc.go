// Package running has no code. It tests the rules of package state in a running broker.
//
// These tests have their own folder because state also has internal tests. In one test binary with those, every package between state
// and broker would be compiled a second time.
package running
