// Package pattern matches names against the regular expressions of policies and permissions. As in RabbitMQ, an
// expression matches any part of a name unless it is anchored with ^ or $. A compiled [Pattern] is safe for concurrent
// use.
//
// RabbitMQ uses Perl syntax and matches bytes. This package uses Go's linear-time engine where it can. That includes
// look-aheads after a leading ^, which RabbitMQ's guides recommend. Other look-arounds, back-references, atomic groups
// and possessive quantifiers need a backtracking engine, which gets 250 ms per match. A name that takes longer does not
// match; Test and Overrun report the timeout so that the caller can choose the safe result. The backtracking engine's
// clock is a goroutine that exits a second after the last match.
//
// Compile rejects \K, \R, \h, recursion and conditions on numbered groups. Unlike in RabbitMQ, a dot matches a character
// instead of a byte, and $ does not match before a final newline.
//
//	p, err := pattern.Compile(`^((?!dlq).)*$`) // names without "dlq"
//	p.Match("orders")                          // true
package pattern
