// Package policy computes the effective settings of a queue or exchange. It parses declaration arguments, holds the
// policies of a virtual host, and merges the two.
//
// It does no I/O, reads no clock, takes no locks and starts no goroutines. It neither enforces settings nor stores
// policies on disk.
//
// Call [ParseQueue] when a queue is declared, [Equivalent] when it is redeclared, and [ParseConsumer] for a new consumer.
// After a policy changes, call [Set.EffectiveQueue] or [Set.EffectiveExchange] for every object in the virtual host.
//
//	arguments, err := policy.ParseQueue(policy.Queue{VHost: "/", Name: "orders", Durable: true}, args)
//	var policies policy.Set
//	err = p.Validate()       // errors are worded for the management API
//	_, err = policies.Put(p) // only the pattern can still fail
//	settings, applied := policies.EffectiveQueue("orders", arguments)
//
// At most one policy and one operator policy apply to an object (POL-01). These two are merged first: the smaller of two
// numbers wins, otherwise the operator's value. The result is merged with the arguments: the smaller of two numbers wins,
// otherwise the argument. The exception is a quorum queue's overflow setting, where the policy wins (POL-03).
//
// As in RabbitMQ, a queue skips a policy that has a key its type does not support. For example, a classic queue ignores a
// whole policy with delivery-limit and takes the next match. Exchange keys do not count for this rule.
package policy
