// Package filter turns the filters of an AMQP 1.0 source into arguments of a consumer or a binding. It evaluates nothing: the broker
// does that with package selector, and filters on properties become an expression in its SQL dialect.
//
//	set, err := filter.Parse(attach.Source.Filter, filter.Queue, origin)
//	answer.Filter, consumer.Arguments = set.InForce, set.Consumer
//
// A filter that is unknown, or has no meaning for the kind of source, is left out of the answer (A1-LINK-03). One that is known but
// invalid refuses the link, because its consumer would otherwise get messages that it did not ask for (A1-SQL-05).
//
// The package keeps no state and runs no goroutines.
package filter
