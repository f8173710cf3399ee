package admin

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/state"
)

func restoreActions() actionTable {
	return actionTable{
		"POST /api/undo/{vhost}":                         undo,
		"POST /api/vhosts/{name}/undo":                   undoHost,
		"POST /api/queues/{vhost}/{queue}/messages/undo": undoInQueue,
		"POST /api/queues/{vhost}/{queue}/seek":          seekQueue,
		"POST /api/rescue/{vhost}":                       rescue,
	}
}

// serveRestore is the handler of a restore's own route. The field dry_run asks for the answer of the plan.
func serveRestore(act action) func(*request) (any, error) {
	return withBody(func(r *request, b *body) (any, error) {
		p := &plan.Plan{DryRun: b.flag("dry_run", false), UpTo: r.api.Broker.Log().Barrier()}
		if b.fault != nil {
			return nil, b.fault
		}
		err := act(r, p)
		return encoded(p.Answer), err
	})
}

// restoreBody returns the body of a restore.
func (r *request) restoreBody() (*body, error) {
	b, err := r.body()
	if err == nil && r.stage == applying && b.flag("dry_run", false) {
		return nil, badRequest("an apply cannot have dry_run; ask for the plan instead")
	}
	return b, err
}

// restorer returns the request's user in the virtual host of its path.
func (r *request) restorer() (*topology.Caller, error) {
	c, err := r.caller()
	if err == nil {
		c.Ordinary = !r.user.MayAdminister()
	}
	return c, err
}

// serveUndo also answers the shard that coordinates an undo.
func serveUndo(r *request) (any, error) {
	query := r.URL.Query()
	if !isPart(r.Request) || !query.Has(superStreamParameter) && !query.Has(policyParameter) {
		return serveRestore(undo)(r)
	}
	c, err := r.restorer()
	if err != nil {
		return nil, err
	} else if query.Has(policyParameter) {
		return r.undoPolicyInShard(c, query)
	}
	return undoInShard(c, query)
}

// undoRequest is what an undo asks for.
type undoRequest struct {
	past.Query
	exchange string
	force    bool
}

// undo reverses a loss, or an entry of the audit trail.
func undo(r *request, p *plan.Plan) error {
	c, b, err := r.restorerAndBody()
	if err != nil {
		return err
	}
	record := b.number("record", 0)
	asked := undoRequest{Query: b.lossQuery(b.text("queue")), exchange: b.text("exchange"), force: b.flag("force", false)}
	named, at := policy.Policy{Name: b.text("policy"), Operator: b.flag("operator", false)}, b.number("time", r.api.Broker.Now())
	switch asked.Record = segment.LSN(record); {
	case b.fault != nil:
		return b.fault
	case named.Name != "":
		change, err := c.PolicyChangeNear(&named, at)
		if change == nil {
			return cmp.Or[error](err, topology.ErrNoSuchLoss)
		}
		return r.undoPolicy(p, c, change)
	case record < 0 || record == 0 && asked.Queue == "" && asked.exchange == "":
		return badRequest("specify a queue or a record number")
	case asked.force && c.Ordinary:
		return refusal.Errorf(refusal.Forbidden, "only an administrator may force an undo")
	}
	err = r.undoAsked(p, c, asked)
	if why, ok := errors.AsType[*refusal.Error](err); ok && why.Cause == refusal.Forbidden && c.Ordinary && asked.Queue == "" && asked.exchange == "" {
		return topology.ErrNoSuchLoss // the refusal names what the record is about
	}
	return err
}

func (r *request) undoAsked(p *plan.Plan, c *topology.Caller, asked undoRequest) (err error) {
	onlyRecord := asked.exchange == "" && asked.Queue == "" && asked.Kind == ""
	var bulk *past.BulkLoss
	if onlyRecord {
		if change, err := c.PolicyChangeAt(asked.Record); err != nil {
			return err
		} else if change != nil {
			return r.undoPolicy(p, c, change)
		}
		if bulk, err = c.BulkLossAt(asked.Record); err != nil {
			return err
		}
	}
	query := asked.Query
	if bulk != nil && bulk.Deletions != nil {
		query.Record = bulk.Deletions[0].LSN
	}
	if lost, err := c.LostSuperStream(query, asked.exchange); err != nil {
		return err
	} else if lost != nil {
		return r.undoSuperStream(p, lost, asked)
	}
	if bulk != nil {
		u, err := c.UndoBulk(bulk, p.DryRun, asked.force)
		if err != nil {
			return err
		}
		return describeBulkUndo(p, u)
	}
	if onlyRecord {
		if asked.exchange, err = c.ExchangeOf(asked.Record); err != nil {
			return err
		}
	}
	if asked.exchange != "" && asked.Queue == "" {
		return r.undoRoutes(p, c, asked)
	}
	return r.undoLoss(p, c, asked)
}

// undoInQueue is undo for the queue in the path.
func undoInQueue(r *request, p *plan.Plan) error {
	if err := r.mayReadQueue(); err != nil {
		return err
	}
	c, b, err := r.restorerAndBody()
	if err != nil {
		return err
	}
	asked := undoRequest{Query: b.lossQuery(r.names["queue"])}
	if b.has("record") {
		asked.Record = b.record("record", 0)
	}
	if b.fault != nil {
		return b.fault
	}
	return r.undoLoss(p, c, asked)
}

// lossChoice is the format of [plan.Plan.Choice] for the loss of a queue: its kind, and its first and last record.
const lossChoice = "%s %d %d"

// undoLoss reverses one loss of a queue.
func (r *request) undoLoss(p *plan.Plan, c *topology.Caller, asked undoRequest) error {
	if asked.Kind != "" && !asked.Kind.Valid() {
		return badRequest(fmt.Sprintf("kind must be purge, delete, reject, seek, cancel, discard, move, expire, drop, limit, replace or dead-letter, not %.100q", asked.Kind))
	}
	_, _ = fmt.Sscanf(p.Choice, lossChoice, &asked.Kind, &asked.Record, &asked.UpTo) // without a choice, they stay
	undo := c.Undo
	if asked.force {
		undo = c.ForceUndo
	}
	u, err := undo(asked.Query, p.DryRun)
	if err != nil {
		return err
	}
	p.Choice = fmt.Sprintf(lossChoice, u.Kind, u.Records.From, u.Records.To)
	answer := undoAnswer(&u, p.DryRun)
	if len(u.Bindings) > 0 {
		answer.Misses = missesAnswer(c, &u.Misses, r.gapAfter(c, u.Records.From))
	}
	r.sampleRestored(p, u.Queue.Name, &u.Messages)
	return describeUndo(p, c.Host.Name, &answer)
}

// sampleRestored adds the first messages of a restore to a plan, if the user may read the queue that gets them.
func (r *request) sampleRestored(p *plan.Plan, queue string, messages *state.Messages) {
	if r.stage != planning || r.mayUse(access.Read, access.Queue(queue)) != nil {
		return
	}
	var records []segment.LSN
	for m := range messages.All {
		if records = append(records, m.LSN); len(records) == plan.MaxSamples {
			break
		}
	}
	r.sampleRecords(p, queue, records)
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

// missesAnswer leaves out the queues that an ordinary user may not read.
func missesAnswer(c *topology.Caller, m *past.Misses, gap *api.HistoryGap) api.Misses {
	isHidden := func(queue string) bool { return c.Ordinary && c.MayUse(access.Read, access.Queue(queue)) != nil }
	for _, counts := range []map[string]int{m.Queues, m.Streams} {
		maps.DeleteFunc(counts, func(queue string, _ int) bool { return isHidden(queue) })
	}
	return api.Misses{Missed: m.Queues, MissedByStream: m.Streams, DroppedBy: slices.DeleteFunc(m.DroppedBy, isHidden), Gap: gap}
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

func (r *request) undoRoutes(p *plan.Plan, c *topology.Caller, asked undoRequest) error {
	const shown = 20
	u, err := c.UndoRoutes(asked.exchange, chosenRecord(p, asked.Record), p.DryRun, asked.force)
	if err != nil {
		return err
	}
	p.Choice, p.Undoes = fmt.Sprint(u.Record), u.Record
	answer := api.UndoneRoutes{
		Loss:   api.Loss{Kind: string(u.Kind), Record: uint64(u.Record), Time: timeText(u.Time)},
		DryRun: p.DryRun, Exchange: asked.exchange, Declares: u.Declared, Bindings: len(u.Bound), BindingsLeftOut: u.Unbound, BindingsWithheld: u.Withheld,
	}
	answer.Misses = missesAnswer(c, &u.Misses, r.gapAfter(c, u.Record))
	for _, b := range u.Bound[:min(len(u.Bound), shown)] {
		answer.Shown = append(answer.Shown, fmt.Sprintf("%s to %s %s with key %q", b.Source, b.DestinationKind, b.Destination, b.Key))
	}
	return describeRoutesUndo(p, c.Host.Name, &answer, u.Bound)
}

// chosenRecord returns the record that is the choice of a plan, or else the one that was asked for.
func chosenRecord(p *plan.Plan, asked segment.LSN) segment.LSN {
	_, _ = fmt.Sscan(p.Choice, &asked) // without a choice, it stays
	return asked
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

// restorerAndBody combines restorer and restoreBody.
func (r *request) restorerAndBody() (*topology.Caller, *body, error) {
	c, err := r.restorer()
	if err != nil {
		return nil, nil, err
	}
	b, err := r.restoreBody()
	return c, b, err
}

// seekQueue moves a queue backwards or forwards to a time.
func seekQueue(r *request, p *plan.Plan) error {
	c, b, err := r.restorerAndBody()
	if err != nil {
		return err
	}
	b.need("to")
	to, asked := b.moment("to"), fmt.Sprintf("%.100s", b.text("to_text"))
	if b.fault != nil {
		return b.fault
	}
	q, err := r.queue()
	if err != nil {
		return err
	}
	s, err := c.SeekAsAsked(q.Name, asked, to, p.DryRun)
	if err != nil {
		return err
	}
	f := s.Forecast
	answer := api.Seek{
		QueueRestore: api.QueueRestore{
			Restore: api.Restore{DryRun: p.DryRun, NoDryRun: s.NoDryRun, Replaced: f.Replaced, QueuedReplaced: f.Superseded},
			Queue:   q.Name, Messages: f.Staying, Bytes: f.StayingBytes, RepeatsLeftOut: s.Repeats, ExpiredLeftOut: s.Expired + f.Expired,
		},
		To: state.SeekTime(s.To), Record: uint64(s.Record), Removed: s.Removed.Count, UnackedLeftOut: s.Removed.Unacked, WaitingLeftOut: s.Removed.Waiting,
		CopiesIn: s.CopiesIn,
	}
	if s.Messages.Count+s.Removed.Count > 0 {
		r.undoOfMessages(p, true)
	}
	p.UndoRecord(c.Host.Name, s.Record)
	r.sampleRestored(p, q.Name, &s.Messages)
	return describeSeek(stepsFor(p, c.Host.Name, q.Name, q.ID), &answer)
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
