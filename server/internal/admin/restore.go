package admin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/past"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// undo reverses a purge, a queue's deletion, a series of rejections or a seek.
func undo(r *request) (any, error) {
	c, b, err := r.restoring()
	if err != nil {
		return nil, err
	}
	record, dryRun, undo := b.number("record", 0), b.flag("dry_run", false), c.Undo
	if b.flag("force", false) {
		undo = c.ForceUndo
	}
	query := past.Query{Record: segment.LSN(record), Queue: b.text("queue"), Kind: past.Kind(b.text("kind"))}
	switch {
	case b.fault != nil:
		return nil, b.fault
	case record < 0 || record == 0 && query.Queue == "":
		return nil, badRequest("specify a queue or a record number")
	case !slices.Contains([]past.Kind{"", past.Purge, past.Deletion, past.Rejection, past.Seek}, query.Kind):
		return nil, badRequest(fmt.Sprintf("kind must be purge, delete, reject or seek, not %.100q", query.Kind))
	}
	u, err := undo(query, dryRun)
	if err != nil {
		return nil, err
	}
	answer := object{
		"kind": u.Kind, "queue": u.Queue.Name, "record": u.Records.From, "time": timeText(u.Time),
		"messages": u.Count, "bytes": u.Bytes, "declares_queue": u.Declares, "bindings": u.Bound, "bindings_left_out": u.Unbound,
		"dead_letters": u.LettersFound, "dead_letters_left_out": u.LettersTaken, "partial": u.Partial, "messages_missing": u.Missing, "dry_run": dryRun,
		"repeats_left_out": u.Repeats, "bindings_withheld": u.Withheld,
	}
	if u.Kind == past.Seek {
		answer["to"], answer["messages_removed"], answer["unacked_left_out"] = u.Seek.To, u.Removed.Count, u.Removed.Unacked
		answer["consumed_left_out"] = u.Sought - u.Removed.Count - u.Removed.Unacked
	}
	return answer, nil
}

// rescue gives unroutable messages to the queues that they reach now.
func rescue(r *request) (any, error) {
	c, b, err := r.restoring()
	if err != nil {
		return nil, err
	}
	matcher := func(field string) func([]byte, bool) bool {
		given, wanted := b.has(field), b.text(field)
		asTopic := strings.ReplaceAll(wanted, "/", ".")
		return func(name []byte, mayBeTopic bool) bool {
			return !given || string(name) == wanted || mayBeTopic && string(name) == asTopic
		}
	}
	ofExchange, ofKey, dryRun := matcher("exchange"), matcher("routing_key"), b.flag("dry_run", false)
	rescue := c.Rescue
	if b.flag("force", false) {
		rescue = c.ForceRescue
	}
	if b.fault != nil {
		return nil, b.fault
	}
	found, err := rescue(func(exchange, key []byte) bool {
		return ofExchange(exchange, false) && ofKey(key, r.isMQTTExchange(string(exchange)))
	}, dryRun)
	if err != nil {
		return nil, err
	}
	queues := object{}
	for q, messages := range found.ByQueue {
		queues[q.Name] = messages.Count
	}
	return object{"queues": queues, "left": found.Left, "forbidden": found.Forbidden, "withheld": found.Withheld, "dry_run": dryRun}, nil
}

// restoring returns who asks for a restore, and for what.
func (r *request) restoring() (*topology.Caller, *body, error) {
	c, err := r.caller(r.names["vhost"])
	if err != nil {
		return nil, nil, err
	}
	b, err := r.body()
	return c, b, err
}
