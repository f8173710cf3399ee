package monitor

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// Finding is a problem that an operator should look at.
type Finding = api.Finding

// The kinds of findings.
const (
	NoConsumer       = "no-consumer"
	SlowConsumers    = "slow-consumers"
	NothingAcked     = "nothing-acked"
	PoisonMessage    = "poison-message"
	ParkedMessages   = "parked-messages"
	UnroutableKeys   = "unroutable"
	DroppedLetters   = "dropped-dead-letters"
	Overtaken        = "consumer-overtaken"
	ConsumerTimeout  = "consumer-timeout"
	BlockedPublisher = "blocked-publishers"
	RateLimited      = "rate-limited"
	LowMemory        = "low-memory"
	VHostMemory      = "vhost-memory"
	DiskFills        = "disk-fills"
	HistoryShort     = "history-short"
	MappingsLow      = "mappings-low"
	DamagedRecords   = "damaged-records"
	CertificateEnds  = "certificate-expires"
	TimeAhead        = "time-ahead"

	UnansweredTransactions = "unanswered-transactions"
	HeldByHeader           = "held-by-header"
	SequenceRestarted      = "sequence-restarted"
	InDoubtTransactions    = "in-doubt-transactions"
	CommitToDeletedQueue   = "commit-to-deleted-queue"

	BridgeDown    = "bridge-down"
	BridgeStalled = "bridge-stalled"
	BridgeFault   = "bridge-fault"
	BridgeGap     = "bridge-gap"
	SetAside      = "set-aside"
	BridgeBehind  = "bridge-behind"
	BridgePaused  = "bridge-paused"

	BackupStopped  = "backup-stopped"
	BackupGap      = "backup-gap"
	BackupNoBase   = "backup-no-base"
	BackupBehind   = "backup-behind"
	BackupFault    = "backup-fault"
	BackupRepaired = "backup-repaired"
	BackupShared   = "backup-shared"

	ColdFailing      = "cold-failing"
	ColdReaderPaused = "cold-reader-paused"
	ColdErased       = "cold-erased"
)

const (
	// minBacklog is the smallest depth, and the smallest growth per minute, that is reported.
	minBacklog = 100
	// poisonReturns is the number of recent redeliveries that marks a poison message.
	poisonReturns = 3
	// unroutableFor is how long an unroutable message is reported.
	unroutableFor = 10 * time.Minute
	// fillsWithin is how soon the disk must be full to be reported.
	fillsWithin = 72 * time.Hour
	// certificateWithin is how soon a certificate must expire to be reported.
	certificateWithin = 30 * 24 * time.Hour
	// reportedAhead is how far the broker's time must be ahead of the clock to be reported.
	reportedAhead = time.Minute
	// firstLook is how long a queue is watched of which nothing is known.
	firstLook = time.Second
	// findingsOfKind is how many findings of one kind are listed individually.
	findingsOfKind = 20
)

// Certificate is a listener's TLS certificate.
type Certificate struct {
	Subject string
	Ends    time.Time
}

// Attention returns what needs attention in the virtual hosts that pass, urgent findings first. Findings about the machine
// are included only if machine is set.
func (m *Monitor) Attention(ctx context.Context, pass func(vhost string) bool, machine bool, certificates []Certificate) []Finding {
	var all []Finding
	queues := m.Queues(pass)
	if slices.ContainsFunc(queues, func(q Queue) bool {
		return q.Activity.Span == 0 && q.Activity.Total.Published > 0 && q.Ready+q.Unsettled > 0
	}) {
		awaitSecondLook(ctx)
		queues = m.Queues(pass)
	}
	all = append(all, m.growing(queues)...)
	all = append(all, setAside(queues)...)
	all = append(all, parked(queues)...)
	all = append(all, overtaken(queues, m.broker.Now())...)
	all = append(all, m.Cold.findings(pass, machine)...)
	all = append(all, m.misreadHeaders(pass)...)
	all = append(all, m.overdueTransactions(pass)...)
	all = append(all, m.missedQueues(pass)...)
	all = append(all, m.unroutable(pass)...)
	all = append(all, m.droppedLetters(pass)...)
	all = append(all, m.held(pass)...)
	all = append(all, m.fullAccounts(pass)...)
	all = append(all, m.limitFindings(queues, pass, machine)...)
	all = append(all, shortHistory(m.Reach(pass), machine)...)
	if machine {
		all = append(all, m.machine(certificates)...)
		all = append(all, m.backupFindings()...)
		all = append(all, loginOutages(m.broker.Control().Outages(), time.Now())...)
	}
	return UrgentFirst(all)
}

// awaitSecondLook waits until counters that were sampled for the first time can give a rate.
func awaitSecondLook(ctx context.Context) {
	select {
	case <-time.After(firstLook):
	case <-ctx.Done():
	}
}

// UrgentFirst sorts findings in place and returns them.
func UrgentFirst(all []Finding) []Finding {
	slices.SortStableFunc(all, func(a, b Finding) int { return cmp.Compare(order(b), order(a)) })
	return all
}

func order(f Finding) int {
	if f.Urgent {
		return 1
	}
	return 0
}

// some keeps the first findings of a kind and counts the others.
func some(found []Finding) []Finding {
	if len(found) <= findingsOfKind {
		return found
	}
	more, advice := len(found)-findingsOfKind, found[0].Advice
	if found[0].DeadLetters { // its advice may not fit the others
		advice = "'millrace queue ls' lists them"
	}
	found = found[:findingsOfKind:findingsOfKind]
	return append(found, Finding{Kind: found[0].Kind, Text: fmt.Sprintf("and %d more of this kind", more), Advice: advice})
}

// growing finds queues with a growing or stuck backlog.
func (m *Monitor) growing(all []Queue) []Finding {
	byKind := make(map[string][]Finding)
	slices.SortStableFunc(all, func(a, b Queue) int { return cmp.Compare(b.Ready+b.Unsettled, a.Ready+a.Unsettled) })
	for i := range all {
		q := &all[i]
		f, ok := q.finding()
		if ok {
			f.VHost, f.Queue = q.VHost, q.Name
			if f.Kind == NoConsumer || f.Kind == SlowConsumers && !q.Paused && q.Waiting.BlockedGroups == 0 {
				if len(byKind[f.Kind]) < findingsOfKind { // the others are only counted
					m.explainDeadLetters(&f, q)
				}
			}
			byKind[f.Kind] = append(byKind[f.Kind], f)
		}
	}
	var found []Finding
	for _, kind := range []string{PoisonMessage, NothingAcked, NoConsumer, SlowConsumers} {
		found = append(found, some(byKind[kind])...)
	}
	return found
}

// parked finds queues with messages that wait for an operator, those with the most first.
func parked(all []Queue) []Finding {
	var queues []*Queue
	for i := range all {
		if all[i].Waiting.Parked > 0 {
			queues = append(queues, &all[i])
		}
	}
	slices.SortStableFunc(queues, func(a, b *Queue) int { return cmp.Compare(b.Waiting.Parked, a.Waiting.Parked) })
	var found []Finding
	for _, q := range queues {
		found = append(found, Finding{
			Kind: ParkedMessages, VHost: q.VHost, Queue: q.Name,
			Text:   units.Count(q.Waiting.Parked, "message") + " parked after the last retry",
			Advice: "inspect them with 'millrace queue waiting'; then use 'millrace queue release' or 'millrace queue cancel'",
		})
	}
	return some(found)
}

// Rates returns the messages per second that enter the queue and that consumers finish. ok is false if no rate is known yet.
func (q *Queue) Rates() (in, out float64, ok bool) {
	a := &q.Activity
	return Rate(a.Lately.Published, 0, a.Span), Rate(a.Lately.Finished(), 0, a.Span), a.Span > 0
}

func (q *Queue) finding() (Finding, bool) {
	in, out, known := q.Rates()
	grows := known && (in-out)*60 >= minBacklog
	switch {
	case q.Waiting.BackingOff:
		return Finding{
			Kind: PoisonMessage, Urgent: q.Activity.Lately.Finished() == 0,
			Text:   "a message is requeued again and again; the queue keeps it at its place, and slows its redelivery",
			Advice: "inspect it with 'millrace queue browse' and fix the consumer, or set a delivery limit and a dead-letter exchange",
		}, true
	case q.poisoned():
		return Finding{
			Kind: PoisonMessage, Urgent: true,
			Text:   "a message keeps being redelivered, and no messages are acked",
			Advice: "inspect it with 'millrace queue browse' and fix the consumer, or set a delivery limit and a dead-letter exchange",
		}, true
	case q.Stream: // growth is normal: consuming does not remove messages
		return Finding{}, false
	case q.Ready == 0 || q.Ready+q.Unsettled < minBacklog:
		return Finding{}, false
	case q.Consumers == 0 && grows && out > 0:
		return Finding{
			Kind:   SlowConsumers,
			Text:   fmt.Sprintf("%d ready; %.0f/s in, %.0f/s out by basic.get", q.Ready, in, out),
			Advice: "use a consumer instead of polling, or add more clients",
		}, true
	case q.Consumers == 0 && grows:
		return Finding{
			Kind:   NoConsumer,
			Text:   fmt.Sprintf("%d ready; %.0f/s in, no consumers", q.Ready, in),
			Advice: "start a consumer; if the messages are not needed, unbind the queue or set a message TTL",
		}, true
	case q.Paused && grows:
		return Finding{
			Kind:   SlowConsumers,
			Text:   fmt.Sprintf("%d ready; %.0f/s in, and deliveries are paused", q.Ready, in),
			Advice: "resume deliveries with 'millrace queue resume'",
		}, true
	case q.Consumers > 0 && q.Unsettled > 0 && known && out == 0 && q.Activity.Lately.Delivered == 0:
		return Finding{
			Kind: NothingAcked, Urgent: true,
			Text:   fmt.Sprintf("%d ready, %d unacked; the consumers have stopped acking", q.Ready, q.Unsettled),
			Advice: "find the stuck consumers with 'millrace consumer ls', then fix or restart them",
		}, true
	case grows && q.Unsettled == 0 && q.Waiting.BlockedGroups > 0: // the consumers are idle
		return Finding{
			Kind:   SlowConsumers,
			Text:   fmt.Sprintf("%d ready; %.0f/s in, %.0f/s out; groups blocked by a retry: %d", q.Ready, in, out, q.Waiting.BlockedGroups),
			Advice: "inspect the failing messages with 'millrace queue waiting'",
		}, true
	case q.Consumers > 0 && grows:
		return Finding{
			Kind:   SlowConsumers,
			Text:   fmt.Sprintf("%d ready; %.0f/s in, %.0f/s out", q.Ready, in, out),
			Advice: "add consumers, or raise their prefetch count",
		}, true
	}
	return Finding{}, false
}

// poisoned reports whether a message keeps being redelivered while consumers finish none. The messages of a consumer that has left
// are redelivered too, but only once. Each retrying or parked message explains some redeliveries as well.
func (q *Queue) poisoned() bool {
	l, held := &q.Activity.Lately, q.Unsettled+q.Waiting.Retrying+q.Waiting.Parked
	return q.Ready+held > 0 && l.Finished() == 0 && l.Redelivered >= poisonReturns*uint64(held+1)
}

func (m *Monitor) unroutable(pass func(string) bool) []Finding {
	var found []Finding
	since := m.broker.Now() - unroutableFor.Milliseconds()
	for _, h := range m.broker.Hosts() {
		vh, ok := h.Leader().(*broker.VHost)
		if !ok || !pass(h.Name) {
			continue
		}
		for _, u := range vh.Unroutable() {
			if u.Last < since {
				break
			}
			exchange := cmp.Or(u.Exchange, "(the default exchange)")
			found = append(found, Finding{
				Kind: UnroutableKeys, VHost: h.Name, Exchange: new(u.Exchange), Key: new(strings.ToValidUTF8(u.Key, "\uFFFD")),
				Text:   fmt.Sprintf("%s unroutable: exchange %q, routing key %q", units.Count(u.Messages, "message"), exchange, u.Key),
				Advice: "bind a queue with this key, or set an alternate exchange; then run 'millrace rescue' to route the messages that are still in the log",
			})
		}
	}
	return some(found)
}

// held finds deliveries that are close to the consumer timeout, and publishers that an alarm blocks or a limit throttles.
func (m *Monitor) held(pass func(string) bool) []Finding {
	var late, blocked, limited []Finding
	now, held, byLimit := m.broker.Now(), 0, make(map[string]int)
	for _, c := range m.Connections() {
		if !pass(c.VHost) {
			continue
		}
		if c.Blocked.Load() {
			held++
		}
		if by := c.Quota.PausedBy(now); by != "" {
			byLimit[by]++
		}
		for _, s := range c.Sessions() {
			o := s.Oldest
			if waited := now - o.Since; o.Queue != nil && o.Timeout > 0 && waited > o.Timeout*8/10 {
				late = append(late, Finding{
					Kind: ConsumerTimeout, Urgent: true, VHost: c.VHost, Queue: o.Queue.Name,
					Text: fmt.Sprintf("channel %d of %s has had an unacked message for %v; the consumer timeout closes it after %v", s.Number, c.Name,
						units.RoundDuration(time.Duration(waited)*time.Millisecond), units.Duration(time.Duration(o.Timeout)*time.Millisecond)),
					Advice: "ack sooner, or raise the queue's x-consumer-timeout",
				})
			}
		}
	}
	if held > 0 {
		blocked = append(blocked, Finding{
			Kind: BlockedPublisher, Urgent: true, Text: blockedText(held, m.broker.Alarms().Active()),
			Advice: "memory or disk space is low; 'millrace status' shows which alarm is active",
		})
	}
	for _, by := range slices.Sorted(maps.Keys(byLimit)) {
		advice := "'millrace connection ls' lists them; to allow more, raise the limit with 'millrace limits set'"
		if by == broker.DiskLimit {
			advice = "add disk space, or lower the retention of large streams and queues"
		}
		limited = append(limited, Finding{
			Kind: RateLimited, Text: fmt.Sprintf("%s throttled by %s", units.Count(byLimit[by], "connection"), by), Advice: advice,
		})
	}
	return slices.Concat(blocked, some(late), some(limited))
}

// blockedText says how many publishers are blocked, and why; an alarm may have ended just now.
func blockedText(blocked int, active alarm.Set) string {
	text := units.Count(blocked, "connection") + " blocked from publishing"
	if active != 0 {
		text += ": the broker is " + active.String()
	}
	return text
}

func (m *Monitor) machine(certificates []Certificate) []Finding {
	var found []Finding
	n := m.Node()
	if n.Alarms&alarm.Memory != 0 {
		found = append(found, Finding{
			Kind: LowMemory, Urgent: true, Text: fmt.Sprintf("memory alarm: %s used, limit %s; publishers are blocked", units.RoundSize(n.Memory), units.RoundSize(n.MemoryLimit)),
			Advice: "check for consumers with many unacked messages, or raise --memory-limit",
		})
	}
	if f, ok := m.diskFills(n); ok {
		found = append(found, f)
	}
	if f, ok := CountMappings().finding(); ok {
		found = append(found, f)
	}
	if ahead := m.broker.TimeOfDay().Ahead(); ahead >= reportedAhead {
		found = append(found, Finding{
			Kind: TimeAhead,
			Text: fmt.Sprintf("the broker's time is %s ahead of the clock, which was set back",
				units.RoundDuration(ahead)),
			Advice: "check the clocks. If they are right, stop the broker, or all nodes, for that long. " +
				"A running cluster also catches up by itself, in two to four times as long",
		})
	}
	if r := m.broker.Recovery().Log; r.Lost() > 0 {
		var files []string
		for _, q := range r.Quarantined {
			files = append(files, q.Path)
		}
		found = append(found, Finding{
			Kind: DamagedRecords, Text: fmt.Sprintf("damaged records found at startup: %d, in %s", r.Lost(), strings.Join(slices.Compact(files), ", ")),
			Advice: "run 'millrace log verify' and check the disk",
		})
	}
	if files := m.broker.DamagedFiles(); len(files) > 0 {
		found = append(found, Finding{
			Kind: DamagedRecords, Text: fmt.Sprintf("damaged or missing log files: %d, beginning with %s", len(files), files[0]),
			Advice: "run 'millrace log verify' and check the disk",
		})
	}
	for _, c := range certificates {
		if left := time.Until(c.Ends); left < certificateWithin {
			found = append(found, Finding{
				Kind: CertificateEnds, Urgent: left < 0, Text: fmt.Sprintf("the certificate for %s expires on %s", c.Subject, c.Ends.UTC().Format(time.DateOnly)),
				Advice: "replace the certificate file, then send SIGHUP to reload it",
			})
		}
	}
	return found
}
