// Package clienttest tests what all front ends share, with a client of each protocol against a whole server. It has only tests.
//
// They are not in package frontend, because that has internal tests too: Go would compile every package between it and the server again.
package clienttest
