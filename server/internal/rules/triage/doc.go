// Package triage chooses and groups the messages of a queue for an operator. It works on one record at a time, and does no I/O.
//
//	filter := triage.Filter{Header: "error", Cause: new("rejected")}
//	if key, ok := filter.Match(record, now, &matcher); ok {
//		groups.Add(key, record.Time(), "")
//	}
//
// A filter and a group compare the same [Key], so an action on a group takes exactly the messages that were counted in it.
// An [Origin] says where a failed message came from, and whether that can be trusted. [Filter.Doubts] names a filter's probable mistakes.
package triage
