package monitor

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// The states of a transaction.
const (
	Prepared   = "prepared"
	Unanswered = "unanswered" // prepared, and its check-backs are used up
	Committed  = "committed"
	RolledBack = "rolled-back"
)

// inDoubtAfter is how long an XA branch may stay prepared before it is reported. A transaction manager normally needs milliseconds, and
// a few minutes if it has to restart.
const inDoubtAfter = 10 * time.Minute

// Transaction is a transactional message or a prepared XA branch.
type Transaction struct {
	broker.BranchInfo
	VHost, State string
}

// Describe adds the state to a branch of a virtual host.
func (m *Monitor) Describe(vhost string, info broker.BranchInfo) Transaction {
	t := Transaction{info, vhost, Prepared}
	switch {
	case info.Outcome == broker.Committed:
		t.State = Committed
	case info.Outcome == broker.RolledBack:
		t.State = RolledBack
	case !info.ID.IsXA() && m.broker.Unanswered(info):
		t.State = Unanswered
	}
	return t
}

// TransactionQuery selects a page of transactions.
type TransactionQuery struct {
	VHost func(name string) bool
	Sets  state.BranchSet
	Match func(Transaction) bool
	After segment.LSN
	Count int // at least 1
}

// TransactionPage is the result of a query.
type TransactionPage struct {
	Items []Transaction // by record, without their queues
	Total int           // on all pages
	More  bool
}

// Transactions returns the first matches after a record. It visits every branch of the sets, but holds only twice as many as the page.
func (m *Monitor) Transactions(q TransactionQuery) (page TransactionPage) {
	last := ^segment.LSN(0) // later records cannot be on the page
	cut := func() {
		slices.SortFunc(page.Items, func(a, b Transaction) int { return cmp.Compare(a.Record, b.Record) })
		page.Items = slices.CompactFunc(page.Items, func(a, b Transaction) bool { return a.Record == b.Record }) // decided meanwhile
		if len(page.Items) > q.Count {
			page.Items, page.More, last = page.Items[:q.Count], true, page.Items[q.Count-1].Record
		}
	}
	for _, h := range m.Hosts(q.VHost) {
		for info := range h.Branches.List(q.Sets) {
			t := m.Describe(h.Name, info)
			if !q.Match(t) {
				continue
			}
			if page.Total++; t.Record > q.After && t.Record <= last {
				if page.Items = append(page.Items, t); len(page.Items) == 2*q.Count {
					cut()
				}
			}
		}
	}
	cut()
	return page
}

// OpenTransactions sums up a virtual host's undecided transactions of one kind.
type OpenTransactions struct {
	Count   int
	Overdue int // unanswered, or in doubt
	Bytes   int64
	Oldest  time.Duration
}

// HostTransactions are the undecided transactions of a virtual host.
type HostTransactions struct {
	VHost        string
	Messages, XA OpenTransactions
}

// OpenTransactions returns the sums of the virtual hosts that pass.
func (m *Monitor) OpenTransactions(pass func(vhost string) bool) (all []HostTransactions) {
	now := m.broker.Now()
	for _, h := range m.Hosts(pass) {
		sums := HostTransactions{VHost: h.Name}
		for info := range h.Branches.List(broker.XABranches | broker.OpenMessages) {
			if info.Outcome != broker.Undecided {
				continue
			}
			age := time.Duration(now-info.Time) * time.Millisecond
			sum, overdue := &sums.XA, age > inDoubtAfter
			if !info.ID.IsXA() {
				sum, overdue = &sums.Messages, m.broker.Unanswered(info)
			}
			sum.Count, sum.Bytes, sum.Oldest = sum.Count+1, sum.Bytes+info.Bytes, max(sum.Oldest, age)
			if overdue {
				sum.Overdue++
			}
		}
		all = append(all, sums)
	}
	return all
}

// overdueTransactions finds virtual hosts with transactions that may need an operator. It names no ids, which belong to their users.
func (m *Monitor) overdueTransactions(pass func(string) bool) []Finding {
	var unanswered, inDoubt []Finding
	for _, h := range m.OpenTransactions(pass) {
		if n := h.Messages.Overdue; n > 0 {
			unanswered = append(unanswered, Finding{
				Kind: UnansweredTransactions, VHost: h.VHost,
				Text:   fmt.Sprintf("transactions without a decision after the last check-back: %d", n),
				Advice: "list them with 'millrace transaction ls --state unanswered'; ask the producer, then commit or roll back each",
			})
		}
		if n := h.XA.Overdue; n > 0 {
			inDoubt = append(inDoubt, Finding{
				Kind: InDoubtTransactions, VHost: h.VHost,
				Text:   fmt.Sprintf("XA branches that have been prepared for over %.0f minutes: %d", inDoubtAfter.Minutes(), n),
				Advice: "restart the transaction manager; if its log is lost, list them with 'millrace transaction ls --kind xa' and decide each",
			})
		}
	}
	return slices.Concat(some(unanswered), some(inDoubt))
}

// missedQueues finds commits whose queue had been deleted.
func (m *Monitor) missedQueues(pass func(string) bool) (found []Finding) {
	for _, h := range m.Hosts(pass) {
		for _, q := range h.MissedQueues(m.broker.Now()) {
			name := fmt.Sprintf("queue %q", q.Name)
			if q.Name == "" {
				name = fmt.Sprint("the queue declared in record ", q.ID)
			}
			found = append(found, Finding{
				Kind: CommitToDeletedQueue, VHost: h.Name,
				Text:   "a transaction committed messages for " + name + ", which had been deleted",
				Advice: "restore the queue with 'millrace undo', or declare and bind it again and run 'millrace rescue'",
			})
		}
	}
	return some(found)
}
