// Package selector parses and evaluates message selectors: the subset of SQL-92 that JMS defines, extended with fields of a JSON
// body. docs/reference/selectors.md describes the language. AMQP 1.0 has two dialects of it: [ParseJMS] and [ParseSQL].
// They differ only in their syntax and names.
//
// The package knows no protocol. A [Message] supplies headers, properties and the body; package msgfield does so for stored messages.
// A [Selector] never changes, so any number of goroutines can evaluate it.
//
//	s, err := selector.Parse("color = 'red' AND body.weight > 2000")
//	e := selector.Evaluator[selector.Message]{Message: m}
//	if e.Matches(s) { … }
//
// # Limits
//
// The time of an evaluation is limited by counting steps, not by a clock. The result therefore depends only on the selector and the
// message, and the log tools can repeat the broker's decision. Tests of headers and properties do not allocate, unless a value
// must be converted, such as a UUID to its text.
package selector
