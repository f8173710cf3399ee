// Package filtertest tests the store's look-up filters in a running broker. It has only tests.
//
// They are not in package store, because that has internal tests too: Go would compile the broker again.
package filtertest
