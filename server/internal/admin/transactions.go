package admin

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// A path names a transaction by its first record. An id would not do: it may be binary, and may name another transaction by the time
// the operator has decided.

const (
	defaultTransactions = 100
	allBranches         = broker.XABranches | broker.OpenMessages | broker.DecidedMessages
)

func (r *request) transactionFields(t monitor.Transaction) api.Transaction {
	f := api.Transaction{
		VHost: t.VHost, Record: uint64(t.Record), ID: t.ID.Text(), Kind: t.ID.Kind(), User: t.User.Name, State: t.State, PreparedAt: timeText(t.Time),
		Messages: t.Messages, Acks: t.Acks, Bytes: t.Bytes, Queues: t.Queues, CheckQueue: t.CheckQueue, Checks: t.Checks,
	}
	if t.Outcome != broker.Undecided {
		f.DecidedAt = timeText(t.DecidedAt)
	} else if t.CheckQueue != "" {
		if next := r.api.Broker.NextCheck(t.BranchInfo); next != 0 {
			f.NextCheck = timeText(next)
		}
	}
	if r.user.MayMonitor() { // others do not learn the names of administrators
		f.DecidedBy = t.Operator
	}
	return f
}

// timeText formats a time in ms.
func timeText(ms int64) string { return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z") }

// maySeeTransaction follows the rule for connections.
func (r *request) maySeeTransaction(t *broker.BranchInfo) bool {
	return r.user.MayMonitor() || t.User == r.user.Identity()
}

func listTransactions(r *request) (any, error) {
	given := r.URL.Query()
	query, err := r.transactionQuery(given)
	after, badAfter := wholeNumber(given, "after", 0)
	count, badCount := wholeNumber(given, "count", defaultTransactions)
	if err := cmp.Or(err, badAfter, badCount); err != nil {
		return nil, err
	}
	if count < 1 || count > api.MaxTransactions {
		return nil, badRequest(fmt.Sprintf("count must be from 1 to %d, not %d", api.MaxTransactions, count))
	}
	query.After, query.Count = segment.LSN(after), int(count)
	page := r.api.Monitor.Transactions(query)
	list := api.TransactionList{Items: make([]api.Transaction, len(page.Items)), Total: page.Total}
	for i, t := range page.Items {
		list.Items[i] = r.transactionFields(t)
	}
	if page.More {
		list.Next = list.Items[len(list.Items)-1].Record
	}
	return list, nil
}

// transactionQuery reads the filters. Decided transactional messages are many and need no attention, so only an id or a state selects them.
func (r *request) transactionQuery(given url.Values) (q monitor.TransactionQuery, err error) {
	id, prefix, user, kind, wanted := given.Get("id"), given.Get("prefix"), given.Get("user"), given.Get("kind"), given.Get("state")
	byID, byUser := given.Has("id"), given.Has("user")
	if given.Has("state") && !slices.Contains([]string{monitor.Prepared, monitor.Unanswered, monitor.Committed, monitor.RolledBack}, wanted) {
		return q, badRequest(fmt.Sprintf("state must be prepared, unanswered, committed or rolled-back, not %.100q", wanted))
	}
	if q.Sets = allBranches; !byID && wanted != monitor.Committed && wanted != monitor.RolledBack {
		q.Sets &^= broker.DecidedMessages
	}
	switch {
	case kind == "xa":
		q.Sets = broker.XABranches
	case kind == "message":
		q.Sets &^= broker.XABranches
	case given.Has("kind"):
		return q, badRequest(fmt.Sprintf("kind must be message or xa, not %.100q", kind))
	}
	only, one := r.names["vhost"]
	q.VHost = func(name string) bool { return (!one || name == only) && r.maySee(name) }
	q.Match = func(t monitor.Transaction) bool {
		return r.maySeeTransaction(&t.BranchInfo) && (wanted == "" || t.State == wanted) && (!byUser || t.User.Name == user) &&
			(!byID || t.ID.Text() == id) && (prefix == "" || strings.HasPrefix(t.ID.Text(), prefix))
	}
	return q, nil
}

// transaction finds the transaction in the path.
func (r *request) transaction() (*state.Host, broker.BranchInfo, error) {
	record, err := strconv.ParseUint(r.names["record"], 10, 63)
	if err != nil {
		return nil, broker.BranchInfo{}, badRequest(fmt.Sprintf("%.100q is not a record number", r.names["record"]))
	}
	h, err := r.host()
	if err != nil {
		return nil, broker.BranchInfo{}, err
	}
	for listed := range h.Branches.List(allBranches) {
		if listed.Record != segment.LSN(record) || !r.maySeeTransaction(&listed) {
			continue
		}
		if info, ok := h.Branches.Find(listed.ID); ok && info.Record == listed.Record { // with its queues
			return h, info, nil
		}
	}
	return nil, broker.BranchInfo{}, &failure{http.StatusNotFound, "not_found", fmt.Sprintf("no transaction with record %d in vhost '%s'", record, h.Name)}
}

func showTransaction(r *request) (any, error) {
	h, info, err := r.transaction()
	if err != nil {
		return nil, err
	}
	return r.transactionFields(r.api.Monitor.Describe(h.Name, info)), nil
}

func commitTransaction(r *request, p *plan.Plan) error { return r.decideTransaction(p, true) }

func rollBackTransaction(r *request, p *plan.Plan) error { return r.decideTransaction(p, false) }

// decideTransaction answers when the outcome is safe: see [broker.VHost.Decide].
func (r *request) decideTransaction(p *plan.Plan, commit bool) error {
	vh, err := r.decidingHost()
	if err != nil {
		return err
	}
	h, before, err := r.transaction()
	if err != nil {
		return err
	}
	info, outcome := before, broker.Committed
	if p.Title = "Commit transaction " + info.ID.Text(); !commit {
		p.Title, outcome = "Roll back transaction "+info.ID.Text(), broker.RolledBack
	}
	p.LimitUndo(api.NoUndo, "A decision cannot be changed.")
	held := vh.Branches.Held(info.ID)
	r.sampleHeld(p, held)
	if !commit {
		held = nil
	}
	effects, err := r.observeCommit(p, held, func() (err error) {
		info, err = vh.Decide(before.ID, commit, broker.Decider{Operator: r.user.Name, Peer: r.client.Peer, Record: before.Record})
		return err
	})
	if info.Record == before.Record && info.Outcome != broker.Undecided && info.Outcome != outcome {
		return &failure{http.StatusConflict, "conflict", fmt.Sprintf("transaction %s has already been %s", info.ID.Text(), info.Outcome)}
	} else if err != nil {
		return err
	}
	step := api.Step{Kind: api.Sets, Subject: "transaction " + info.ID.Text(), Verb: outcome.String(), VHost: h.Name, ID: fmt.Sprint(info.Record)}
	if before.Outcome != broker.Undecided {
		step.Kind, step.Verb, step.Detail = api.Skips, "left as it is", ": it is already "+outcome.String()
		before = broker.BranchInfo{}
	} else if !p.DryRun {
		r.api.Logger.Info("transaction "+info.Outcome.String(), "vhost", h.Name, "transaction", info.ID.Text(), "record", info.Record, "user", r.user.Name)
	}
	p.Add(step)
	r.addDecided(p, &before, commit)
	r.addRoutes(p, effects)
	r.addSideEffects(p, effects)
	return p.SetAnswer(r.transactionFields(r.api.Monitor.Describe(h.Name, info)))
}

// addDecided adds the steps for the messages that a transaction has published or acked.
func (r *request) addDecided(p *plan.Plan, t *broker.BranchInfo, commit bool) {
	published := r.messageStep(api.Loses, t.Messages, "dropped", "", "")
	acked := r.messageStep(api.Sets, t.Acks, "requeued", "", "")
	if commit {
		published.Kind, published.Verb, acked.Verb = api.Sends, "published", "acked"
	}
	for _, s := range []api.Step{published, acked} {
		if s.Messages > 0 {
			p.Add(s)
		}
	}
}

// sampleHeld shows the first messages of a transaction that the user may read in one of their queues.
func (r *request) sampleHeld(p *plan.Plan, held []state.Held) {
	for _, m := range held[:min(len(held), plan.MaxSamples)] {
		if i := slices.IndexFunc(m.Queues, func(q *queue.Queue) bool { return r.mayUse(access.Read, access.Queue(q.Name)) == nil }); i >= 0 {
			r.readSample(p, m.LSN, func(record segment.Record) error {
				addSample(p, m.Queues[i].Name, record, state.UnwrapHeld)
				return nil
			})
		}
	}
}

// observeCommit returns what some held messages do to their queues. It calls decide unless p is a dry run.
func (r *request) observeCommit(p *plan.Plan, held []state.Held, decide func() error) (effects []api.Effect, _ error) {
	if r.stage == 0 {
		return nil, decide()
	}
	err := r.connected(func(c *connection) (err error) {
		o := observe(c, p)
		if p.DryRun {
			for _, m := range held {
				o.dry.Commit(m.LSN, m.Queues)
			}
			err = o.dry.EndBatch()
		} else {
			var queues []*queue.Queue
			for _, m := range held {
				queues = append(queues, m.Queues...)
			}
			count := o.tally.Watch(slices.Values(queues))
			if err = decide(); err == nil {
				count()
			}
		}
		effects = o.effects()
		return err
	})
	return effects, err
}

// decidingHost returns the virtual host in the path, if the user may decide its transactions.
func (r *request) decidingHost() (*broker.VHost, error) {
	h, err := r.host()
	if err != nil {
		return nil, err
	}
	if !r.mayEnter(h.Name) {
		return nil, &failure{http.StatusUnauthorized, "not_authorised", "User not authorised to access virtual host"}
	}
	vh, ok := h.Leader().(*broker.VHost)
	if !ok {
		return nil, broker.ErrNotLeader
	}
	return vh, nil
}

func releaseUnchecked(r *request, p *plan.Plan) error {
	vh, err := r.decidingHost()
	if err != nil {
		return err
	}
	p.Title = "Commit the transactional messages that have no check queue"
	p.LimitUndo(api.NoUndo, "A decision cannot be changed.")
	open := vh.Unchecked(p.UpTo)
	var held []state.Held
	for _, t := range open {
		held = append(held, vh.Branches.Held(t.ID)...)
	}
	r.sampleHeld(p, held)
	n := len(held)
	effects, err := r.observeCommit(p, held, func() (err error) {
		if n, err = vh.ReleaseUnchecked(open, broker.Decider{Operator: r.user.Name, Peer: r.client.Peer}); n > 0 {
			r.api.Logger.Info("held messages released", "vhost", vh.Name, "messages", n, "user", r.user.Name)
		}
		return err
	})
	if err != nil && (p.DryRun || n == 0) {
		return err
	}
	p.Add(r.messageStep(api.Sends, n, "released", "", ""))
	r.addRoutes(p, effects)
	r.addSideEffects(p, effects)
	r.skip(p, len(held)-n, "skipped", "decided by the producer meanwhile, or refused")
	return cmp.Or(err, p.SetAnswer(api.UncheckedRelease{Messages: n}))
}
