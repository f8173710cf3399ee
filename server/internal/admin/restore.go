package admin

import (
	"fmt"
	"strings"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/past"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// undo reverses a loss of messages.
func undo(r *request) (any, error) {
	c, b, err := r.callerAndBody()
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
	case query.Kind != "" && !query.Kind.Valid():
		return nil, badRequest(fmt.Sprintf("kind must be purge, delete, reject, seek, cancel, move, expire, drop or replace, not %.100q", query.Kind))
	}
	u, err := undo(query, dryRun)
	if err != nil {
		return nil, err
	}
	answer := object{
		"kind": u.Kind, "queue": u.Queue.Name, "record": u.Records.From, "time": timeText(u.Time),
		"messages": u.Forecast.Staying, "bytes": u.Forecast.StayingBytes, "declares_queue": u.Declares, "bindings": u.Bound, "bindings_left_out": u.Unbound,
		"dead_letters": u.LettersFound, "dead_letters_left_out": u.LettersTaken, "partial": u.Partial, "messages_missing": u.Missing, "dry_run": dryRun,
		"repeats_left_out": u.Repeats, "bindings_withheld": u.Withheld, "expired_left_out": u.Forecast.Stale, "messages_parked": u.Forecast.Parked,
		"messages_expired": u.Forecast.Expired, "messages_replaced": u.Forecast.Replaced, "messages_over_limit": u.Forecast.NoRoom,
	}
	answer["no_dry_run"] = u.NoDryRun
	others := []object{}
	for _, l := range u.Others {
		others = append(others, object{"kind": l.Kind, "record": l.Records.From, "time": timeText(l.Time)})
	}
	if answer["other_losses"] = others; u.Expires > 0 {
		answer["queue_expires"] = u.Expires
	}
	if u.Kind == past.Seek {
		answer["to"], answer["messages_removed"], answer["unacked_left_out"] = u.Seek.To, u.Removed.Count, u.Removed.Unacked
		answer["consumed_left_out"] = u.Sought - u.Removed.Count - u.Removed.Unacked
	}
	return answer, nil
}

// rescue gives unroutable messages to the queues that they reach now.
func rescue(r *request) (any, error) {
	c, b, err := r.callerAndBody()
	if err != nil {
		return nil, err
	}
	var asked topology.RescueRequest
	matcher := func(field string) func([]byte, bool) bool {
		given, wanted := b.has(field), b.text(field)
		asked.Filters += fmt.Sprintf("%t %.256q ", given, wanted)
		asTopic := strings.ReplaceAll(wanted, "/", ".")
		return func(name []byte, mayBeTopic bool) bool {
			return !given || string(name) == wanted || mayBeTopic && string(name) == asTopic
		}
	}
	ofExchange, ofKey := matcher("exchange"), matcher("routing_key")
	asked.Force, asked.DryRun = b.flag("force", false), b.flag("dry_run", false)
	if b.fault != nil {
		return nil, b.fault
	}
	asked.Wanted = func(exchange, key []byte) bool {
		return ofExchange(exchange, false) && ofKey(key, r.isMQTTExchange(string(exchange)))
	}
	found, err := c.RescueAsAsked(asked)
	if err != nil {
		return nil, err
	}
	queues, expired, replaced, overLimit := object{}, 0, 0, 0
	for q, f := range found.Forecasts {
		queues[q.Name], expired, replaced, overLimit = f.Staying, expired+f.Expired, replaced+f.Replaced, overLimit+f.NoRoom
	}
	return object{
		"queues": queues, "left": found.Left, "forbidden": found.Forbidden, "withheld": found.Withheld, "dry_run": asked.DryRun,
		"messages_expired": expired, "messages_replaced": replaced, "messages_over_limit": overLimit, "no_dry_run": found.NoDryRun,
	}, nil
}

// callerAndBody returns the request's user in the virtual host of its path, and its body.
func (r *request) callerAndBody() (*topology.Caller, *body, error) {
	c, err := r.caller(r.names["vhost"])
	if err != nil {
		return nil, nil, err
	}
	b, err := r.body()
	return c, b, err
}
