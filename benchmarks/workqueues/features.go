package main

import (
	"time"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/server/amqp"
)

// feature changes a workload so that it uses something.
type feature func(*load.Workload)

// delayed schedules each message after a delay from least to most.
func delayed(least, most time.Duration) feature {
	return func(w *load.Workload) {
		choices := uint64((most - least).Milliseconds() + 1)
		w.Unordered = choices > 1
		w.Label = &load.Label{Header: "x-opt-delivery-delay", Numeric: true, Value: func(n uint64) uint64 {
			return uint64(least.Milliseconds()) + scatter(n)%choices
		}}
	}
}

// retried rejects every nth message once.
func retried(nth int) feature {
	return func(w *load.Workload) {
		w.Arguments, w.RejectEvery, w.Unordered = amqp.Table{"x-retry-delays": "100ms,1s"}, nth, true
	}
}

func deduplicatedByHeader(w *load.Workload) {
	w.Arguments = amqp.Table{"x-message-deduplication": true, "x-cache-size": int64(100_000)}
	w.Label = &load.Label{Header: "x-deduplication-header", Value: scatter}
}

func deduplicatedByID(w *load.Workload) {
	w.Arguments, w.Label = amqp.Table{"x-deduplicate-ids": "1h"}, &load.Label{Value: scatter}
}

func deduplicatedBySequence(w *load.Workload) {
	w.Headers = amqp.Table{"x-producer": "bench"}
	w.Label = &load.Label{Header: "x-sequence", Numeric: true, Value: func(n uint64) uint64 { return n + 1 }}
}

// grouped gives the messages to a number of groups in turn.
func grouped(groups int) feature {
	return func(w *load.Workload) {
		w.Arguments, w.Label = amqp.Table{"x-message-groups": true}, cycle("x-group-id", groups)
		w.Unordered, w.AckAfterRead = true, true
	}
}

// selected gives the consumer a selector that every message matches.
func selected(w *load.Workload) {
	w.Headers = amqp.Table{"color": "red", "weight": int64(12)}
	w.ConsumerArguments = amqp.Table{"x-selector": "color = 'red' AND weight > 10"}
}

// routedBySelector publishes to an exchange in which each message matches one of the bindings.
func routedBySelector(bindings int) feature {
	return func(w *load.Workload) { w.Exchange, w.Bindings = load.ExchangeSelector, bindings }
}

// lastValueKept gives each message its own key, so that all are delivered.
func lastValueKept(w *load.Workload) {
	w.Arguments, w.Label = amqp.Table{"x-last-value-key": "key"}, &load.Label{Header: "key", Value: scatter}
}

// lastValueReplaced has no consumer, so that each message replaces an older one.
func lastValueReplaced(w *load.Workload) {
	w.Arguments, w.Label, w.Mode = amqp.Table{"x-last-value-key": "key"}, cycle("key", 10_000), load.ModePublish
}
