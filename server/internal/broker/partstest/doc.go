// Package partstest tests the parts of a broker while it runs: topology, dead letters, preloading, the state, and the store's look-up filters.
// It has only tests. A file's name begins with its part.
//
// They share a folder so that Go links one broker for all of them. Beside a part's internal tests, they would also make Go compile every
// package between that part and the broker again.
package partstest
