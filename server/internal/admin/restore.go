package admin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// undo reverses a loss of messages.
func undo(r *request) (any, error) {
	c, b, err := r.callerAndBody()
	if err != nil {
		return nil, err
	}
	if query := r.URL.Query(); isPart(r.Request) && query.Has(superStreamParameter) {
		return undoInShard(c, query)
	}
	record, dryRun, undo := b.number("record", 0), b.flag("dry_run", false), c.Undo
	if b.flag("force", false) {
		undo = c.ForceUndo
	}
	query := b.lossQuery(b.text("queue"))
	query.Record = segment.LSN(record)
	exchange := b.text("exchange")
	if b.fault != nil {
		return nil, b.fault
	}
	if lost, err := c.LostSuperStream(query, exchange); err != nil {
		return nil, err
	} else if lost != nil {
		return r.undoSuperStream(lost, dryRun, b.flag("force", false))
	}
	if record > 0 && exchange == "" && query.Queue == "" && query.Kind == "" {
		if u, err := c.UndoMQTT(query.Record, dryRun, b.flag("force", false)); u != nil || err != nil {
			return u, err
		}
		exchange, err = c.ExchangeOf(query.Record)
	}
	switch {
	case err != nil:
		return nil, err
	case exchange != "" && record >= 0 && query.Queue == "":
		return r.undoRoutes(c, exchange, query.Record, dryRun, b.flag("force", false))
	case record < 0 || record == 0 && query.Queue == "":
		return nil, badRequest("specify a queue or a record number")
	case query.Kind != "" && !query.Kind.Valid():
		return nil, badRequest(fmt.Sprintf("kind must be purge, delete, reject, seek, cancel, discard, move, expire, drop, limit, replace or dead-letter, not %.100q", query.Kind))
	}
	u, err := undo(query, dryRun)
	if err != nil {
		return nil, err
	}
	answer := undoAnswer(&u, dryRun)
	if len(u.Bindings) > 0 {
		answer.Misses = missesAnswer(&u.Misses, r.gapAfter(c, u.Records.From))
	}
	return objectOf(answer), nil
}

// undoTriage reverses a retry, a move or a discard.
func undoTriage(r *request) (any, error) {
	if err := r.mayReadQueue(); err != nil {
		return nil, err
	}
	c, b, err := r.callerAndBody()
	if err != nil {
		return nil, err
	}
	query := b.lossQuery(r.names["queue"])
	if b.has("record") {
		query.Record = b.record("record", 0)
	}
	dryRun := b.flag("dry_run", false)
	if b.fault != nil {
		return nil, b.fault
	}
	u, err := c.UndoTriage(query, dryRun)
	if err != nil {
		return nil, err
	}
	return objectOf(undoAnswer(&u, dryRun)), nil
}

// lossQuery reads the fields that all undos of a queue's losses have.
func (b *body) lossQuery(queue string) past.Query {
	query := past.Query{Queue: queue, Kind: past.Kind(b.text("kind")), Finished: b.flag("include_finished", false)}
	if b.has("up_to") {
		query.UpTo = b.record("up_to", 0)
	}
	return query
}

// gapAfter returns nil if the history is complete from a record on.
func (r *request) gapAfter(c *topology.Caller, record segment.LSN) *api.HistoryGap {
	if complete, since := past.Complete(r.api.Broker.Log(), c.Host.History().Floor); record < complete {
		return api.NewHistoryGap(complete, since)
	}
	return nil
}

func missesAnswer(m *past.Misses, gap *api.HistoryGap) api.Misses {
	return api.Misses{Missed: m.Queues, MissedByStream: m.Streams, DroppedBy: m.DroppedBy, Gap: gap}
}

// addSideEffects adds what a restore does beyond its own messages.
func addSideEffects(to *api.Restore, f *past.Forecast) {
	to.QueuedReplaced += f.Superseded
	to.QueuedDropped += f.Displaced
	if f.LetterExchange != nil {
		to.LetterExchanges = slices.Compact(slices.Sorted(slices.Values(append(to.LetterExchanges, *f.LetterExchange))))
	}
}

// record reads a record number.
func (b *body) record(name string, otherwise segment.LSN) segment.LSN {
	n := b.number(name, int64(otherwise))
	if n < 1 {
		b.wrong(name, "a record number")
	}
	return segment.LSN(n)
}

func (r *request) undoRoutes(c *topology.Caller, exchange string, record segment.LSN, dryRun, force bool) (any, error) {
	const shown = 20
	u, err := c.UndoRoutes(exchange, record, dryRun, force)
	if err != nil {
		return nil, err
	}
	answer := api.UndoneRoutes{
		Loss:   api.Loss{Kind: string(u.Kind), Record: uint64(u.Record), Time: timeText(u.Time)},
		DryRun: dryRun, Exchange: exchange, Declares: u.Declared, Bindings: len(u.Bound), BindingsLeftOut: u.Unbound, BindingsWithheld: u.Withheld,
	}
	answer.Misses = missesAnswer(&u.Misses, r.gapAfter(c, u.Record))
	for _, b := range u.Bound[:min(len(u.Bound), shown)] {
		answer.Shown = append(answer.Shown, fmt.Sprintf("%s to %s %s with key %q", b.Source, b.DestinationKind, b.Destination, b.Key))
	}
	return objectOf(answer), nil
}

// restoredBy counts the messages that an undo brings back. A stream returns with its cold part.
func restoredBy(u *topology.Undone) (messages int, bytes int64) {
	return u.Forecast.Staying + u.Cold.Messages, u.Forecast.StayingBytes + u.Cold.Bytes
}

func undoAnswer(u *topology.Undone, dryRun bool) api.Undo {
	f := u.Forecast
	messages, bytes := restoredBy(u)
	answer := api.Undo{
		Loss: api.Loss{Kind: string(u.Kind), Record: uint64(u.Records.From), Time: timeText(u.Time)},
		QueueRestore: api.QueueRestore{
			Restore: api.Restore{DryRun: dryRun, NoDryRun: u.NoDryRun, Replaced: f.Replaced},
			Queue:   u.Queue.Name, Messages: messages, Bytes: bytes, RepeatsLeftOut: u.Repeats, ExpiredLeftOut: f.Stale,
		},
		Partial: u.Partial, Missing: u.Missing, Expired: f.Expired, Parked: f.Parked, OverLimit: f.NoRoom,
		DeclaresQueue: u.Declares, QueueExpires: u.Expires, Bindings: u.Bound, BindingsLeftOut: u.Unbound, BindingsWithheld: u.Withheld,
		DeadLetters: u.LettersFound, DeadLettersLeftOut: u.LettersTaken, ColdLosses: topology.ColdLosses(u.Cold), OtherLosses: []api.Loss{},
	}
	addSideEffects(&answer.Restore, f)
	if u.WithFinished {
		answer.Finished = u.Finished
	} else {
		answer.FinishedLeftOut = u.Finished
	}
	if u.MayGrow() {
		answer.UpTo = uint64(u.Records.To)
	}
	answer.CopiesIn = make(map[string]int)
	for q, ranges := range u.Letters {
		for _, r := range ranges {
			answer.CopiesIn[q.Name] += int(r.To-r.From) + 1
		}
	}
	for _, l := range u.Others {
		answer.OtherLosses = append(answer.OtherLosses, api.Loss{Kind: string(l.Kind), Record: uint64(l.Records.From), Time: timeText(l.Time)})
	}
	if u.Kind == past.Seek {
		consumed := u.Sought - u.Removed.Count - u.Removed.Unacked
		answer.UndoneSeek = &api.UndoneSeek{To: u.Seek.To, Removed: u.Removed.Count, UnackedLeftOut: u.Removed.Unacked, ConsumedLeftOut: consumed}
	}
	return answer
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
		asked.Named = asked.Named || given
		asked.Filters += fmt.Sprintf("%t %.256q ", given, wanted)
		asTopic := strings.ReplaceAll(wanted, "/", ".")
		return func(name []byte, mayBeTopic bool) bool {
			return !given || string(name) == wanted || mayBeTopic && string(name) == asTopic
		}
	}
	ofExchange, ofKey := matcher("exchange"), matcher("routing_key")
	asked.From = b.record("from", 1)
	asked.Filters += fmt.Sprint(asked.From)
	asked.Force, asked.DryRun = b.flag("force", false), b.flag("dry_run", false)
	if b.fault != nil {
		return nil, b.fault
	}
	asked.Wanted = func(exchange, key []byte) bool {
		return ofExchange(exchange, false) && ofKey(key, r.isMQTTExchange(string(exchange)))
	}
	rescued := func() {}
	if vh, leads := c.Host.Leader().(*broker.VHost); leads && !asked.DryRun {
		asked.Found, rescued = vh.CountRescue()
	}
	found, err := c.Rescue(asked)
	if err != nil {
		return nil, err
	}
	rescued()
	answer := api.Rescue{Queues: map[string]int{}, Left: found.Left, Forbidden: found.Forbidden, Withheld: found.Withheld}
	answer.DryRun, answer.NoDryRun, answer.BeforeSubscription = asked.DryRun, found.NoDryRun, found.BeforeSubscription
	answer.Gap = r.gapAfter(c, asked.From)
	for q, f := range found.Forecasts {
		addSideEffects(&answer.Restore, f)
		answer.Queues[q.Name] = f.Staying
		answer.Expired += f.Expired
		answer.Replaced += f.Replaced
		answer.OverLimit += f.NoRoom
	}
	return objectOf(answer), nil
}

// callerAndBody returns the request's user in the virtual host of its path, and its body.
func (r *request) callerAndBody() (*topology.Caller, *body, error) {
	c, err := r.caller()
	if err != nil {
		return nil, nil, err
	}
	b, err := r.body()
	return c, b, err
}

// seekQueue moves a queue backwards or forwards to a time.
func seekQueue(r *request) (any, error) {
	c, b, err := r.callerAndBody()
	if err != nil {
		return nil, err
	}
	b.need("to")
	to, dryRun := b.moment("to"), b.flag("dry_run", false)
	asked := fmt.Sprintf("%.100s", b.text("to_text"))
	if b.fault != nil {
		return nil, b.fault
	}
	if _, err := r.queue(); err != nil {
		return nil, err
	}
	s, err := c.SeekAsAsked(r.names["queue"], asked, to, dryRun)
	if err != nil {
		return nil, err
	}
	f := s.Forecast
	return objectOf(api.Seek{
		QueueRestore: api.QueueRestore{
			Restore: api.Restore{DryRun: dryRun, NoDryRun: s.NoDryRun, Replaced: f.Replaced, QueuedReplaced: f.Superseded},
			Queue:   r.names["queue"], Messages: f.Staying, Bytes: f.StayingBytes, RepeatsLeftOut: s.Repeats, ExpiredLeftOut: s.Expired + f.Expired,
		},
		To: state.SeekTime(s.To), Record: uint64(s.Record), Removed: s.Removed.Count, UnackedLeftOut: s.Removed.Unacked, WaitingLeftOut: s.Removed.Waiting,
		CopiesIn: s.CopiesIn,
	}), nil
}

// moment reads a time in RFC 3339, or in milliseconds since 1970, and cuts it to the millisecond.
func (b *body) moment(name string) time.Time {
	var t time.Time
	if text, ok := b.fields[name].(string); ok {
		t, _ = time.Parse(time.RFC3339, text) // zero after an error
	} else {
		t = time.UnixMilli(b.number(name, -1))
	}
	if year := t.UTC().Year(); year < 1970 || year > 9999 {
		b.wrong(name, "a time from 1970 on, such as \"2026-01-02T15:04:05.678Z\", or milliseconds since 1970")
	}
	return t.Truncate(time.Millisecond)
}
