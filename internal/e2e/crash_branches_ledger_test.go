package e2e_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
)

// progress is how far a client has come with a request.
type progress int

const (
	unsent progress = iota
	unanswered
	answered
)

// branchEntry is what the clients know of an XA branch or a transactional message. It belongs to the client that works on it.
type branchEntry struct {
	id       string
	xa       bool
	commits  bool // or else it is rolled back
	onePhase bool
	tokens   []token

	prepare, decision progress
	draining          bool // a check has found its messages, and may have removed them
}

// branchLedger has the transactions whose end has not been checked yet. Its lock guards it while the clients run.
type branchLedger struct {
	sync.Mutex
	live     []*branchEntry
	open     []*branchEntry   // those of live that the last check has left for a client to decide, oldest first
	leftOpen int              // since the last check
	takenBy  map[token]string // the branch that has committed the accept of each token
	numbers  [tokenCount]int  // of the current token of each family

	rounds, transactions, faults int
	applied, notApplied          int // writes without an answer
}

func newBranchLedger() *branchLedger { return &branchLedger{takenBy: map[token]string{}} }

func (l *branchLedger) begin(xa bool) *branchEntry {
	l.Lock()
	defer l.Unlock()
	l.transactions++
	tx := &branchEntry{id: fmt.Sprint("t", l.transactions), xa: xa, commits: rand.IntN(5) < 3}
	l.live = append(l.live, tx)
	return tx
}

// leavesOpen reports whether a client should leave its prepared transaction for a later round.
func (l *branchLedger) leavesOpen() bool {
	l.Lock()
	defer l.Unlock()
	leaves := len(l.open)+l.leftOpen < 10 && rand.IntN(4) == 0
	if leaves {
		l.leftOpen++
	}
	return leaves
}

// takeSome sometimes returns an open transaction of an earlier round. The oldest of each kind stays open until the end.
func (l *branchLedger) takeSome(xa bool) *branchEntry {
	l.Lock()
	defer l.Unlock()
	oldest := slices.IndexFunc(l.open, func(tx *branchEntry) bool { return tx.xa == xa })
	at := rand.IntN(len(l.open) + 2)
	if at <= oldest || at >= len(l.open) || l.open[at].xa != xa {
		return nil
	}
	tx := l.open[at]
	l.open = slices.Delete(l.open, at, at+1)
	return tx
}

func (l *branchLedger) faultf(t *testing.T, format string, args ...any) {
	t.Helper()
	l.faults++
	t.Errorf("round %d: %s", l.rounds, fmt.Sprintf(format, args...))
}

// results are the messages in resultQueues: for each transaction, the queue and the part of each.
type results map[string][]string

// check compares the broker with the ledger:
//
//   - An answered prepare is listed by recover until a decision is sent, and never after the decision's answer.
//   - A committed transaction has all its messages in their queues, once. Any other has none.
//   - A token is in its queue unless an open branch has accepted it, and no two commits have taken the same token.
//   - A decision of a transactional message can be repeated without effect, and cannot be contradicted.
//
// It then removes the messages with a synced write, so a later check takes any message of an ended transaction for a second commit.
// After an error it may be called again.
func (l *branchLedger) check(t *testing.T, address string) error {
	return inSession(address, func(s *amqp010test.Session) error {
		found := results{}
		recovered, err := amqp010test.Call[*amqp010.RecoverResult](s, &amqp010.DtxRecover{})
		if err == nil {
			err = cmp.Or(s.Run(&amqp010.TxSelect{}), found.take(s))
		}
		if err != nil {
			return err
		}
		l.learn(t, recovered.InDoubt, found)
		if err := l.completeHeld(address); err != nil {
			return err
		}
		if err := cmp.Or(found.take(s), l.checkTokens(t, s)); err != nil {
			return err
		}
		l.checkResults(t, found)
		if err := s.Run(&amqp010.TxCommit{}); err != nil {
			return err
		}
		l.live = slices.DeleteFunc(l.live, func(tx *branchEntry) bool { return tx.decision == answered })
		l.open, l.leftOpen = slices.Clone(l.live), 0
		return nil
	})
}

// take adds the ready messages, and accepts them in the session's transaction.
func (r results) take(s *amqp010test.Session) error {
	for _, queue := range resultQueues {
		deliveries, err := s.Fetch(queue, amqp010.Unlimited)
		ids := make([]uint32, len(deliveries))
		for i, d := range deliveries {
			id, part, _ := strings.Cut(strings.TrimSpace(string(d.Body)), " ")
			r[id], ids[i] = append(r[id], queue+"/"+part), d.ID
		}
		if err := cmp.Or(err, s.Accept(ids...)); err != nil {
			return err
		}
	}
	return nil
}

// whole reports whether the transaction's messages are all there, once.
func (r results) whole(id string) bool {
	return slices.Equal(slices.Sorted(slices.Values(r[id])), []string{"classic/0", "classic/1", "quorum/1"})
}

// learn finds out what has become of the writes that got no answer. Afterwards an XA branch is either open or decided.
func (l *branchLedger) learn(t *testing.T, inDoubt []amqp010.Xid, found results) {
	for _, tx := range l.live {
		listed, arrived := slices.Contains(inDoubt, tx.xid()), len(found[tx.id]) > 0
		inDoubt = slices.DeleteFunc(inDoubt, func(xid amqp010.Xid) bool { return xid == tx.xid() })
		if arrived && !found.whole(tx.id) {
			l.faultf(t, "HALF DONE or DOUBLED: %+v has %v", *tx, found[tx.id])
		}
		switch {
		case !tx.xa && tx.commits && tx.decision == unanswered:
			l.count(arrived)
		case !tx.xa && tx.commits && tx.decision == answered && !arrived && !tx.draining: // before a repetition could hide it
			l.faultf(t, "LOST: the commit of %+v", *tx)
		case !tx.xa:
		case listed && (tx.prepare == unsent || tx.decision == answered):
			l.faultf(t, "recover lists %+v", *tx)
		case tx.onePhase && tx.decision == unanswered:
			tx.commits, tx.decision = l.count(arrived), answered
		case tx.decision == unanswered && l.count(!listed):
			tx.decision = answered
		case tx.decision == unanswered:
			tx.decision = unsent
		case tx.decision == answered:
		case tx.prepare == unanswered && l.count(listed):
			tx.prepare = answered
		case tx.prepare != answered:
			tx.commits, tx.decision = false, answered
		case !listed:
			l.faultf(t, "LOST: recover does not list %+v", *tx)
		}
	}
	if len(inDoubt) > 0 {
		l.faultf(t, "recover lists branches that have ended: %v", inDoubt)
	}
}

func (l *branchLedger) count(applied bool) bool {
	if applied {
		l.applied++
	} else {
		l.notApplied++
	}
	return applied
}

// completeHeld does what a producer does after a failure. It rolls back the transactional messages that were not confirmed, and repeats
// its last decisions.
func (l *branchLedger) completeHeld(address string) error {
	var repeated []*branchEntry
	for _, tx := range slices.Backward(l.live) {
		if tx.xa {
			continue
		}
		if tx.prepare != answered {
			tx.commits, tx.decision = false, max(tx.decision, unanswered)
		}
		if tx.decision == unanswered || tx.decision == answered && len(repeated) < 3 {
			repeated = append(repeated, tx)
		}
	}
	return repeatDecisions(address, repeated)
}

func (l *branchLedger) checkResults(t *testing.T, found results) {
	for _, tx := range l.live {
		committed, arrived := tx.commits && tx.decision == answered, len(found[tx.id]) > 0
		switch {
		case !committed && arrived:
			l.faultf(t, "NOT COMMITTED: %+v has %v", *tx, found[tx.id])
		case committed && !found.whole(tx.id) && (arrived || !tx.draining):
			l.faultf(t, "LOST, HALF DONE or DOUBLED: %+v has %v", *tx, found[tx.id])
		}
		tx.draining = committed
		delete(found, tx.id)
	}
	if len(found) > 0 {
		l.faultf(t, "DECIDED TWICE: transactions that had ended have the messages %v", found)
	}
}

func (l *branchLedger) checkTokens(t *testing.T, s *amqp010test.Session) error {
	for _, tx := range l.live {
		for _, k := range tx.tokens {
			if !tx.commits || tx.decision != answered {
				break
			}
			if other := cmp.Or(l.takenBy[k], tx.id); other != tx.id {
				l.faultf(t, "both %s and %s have committed the accept of %v", other, tx.id, k)
			}
			l.takenBy[k], l.numbers[k.family] = tx.id, max(l.numbers[k.family], k.number+1)
		}
	}
	missing := map[token]int{} // negative if there are too many
	for family, number := range l.numbers {
		missing[token{family, number}]++
	}
	for _, tx := range l.live {
		for _, k := range tx.tokens {
			if tx.decision != answered {
				missing[k]--
			}
		}
	}
	deliveries, err := s.Fetch(tokenQueue, amqp010.Unlimited)
	for _, d := range deliveries {
		k, bad := tokenOf(d)
		missing[k], err = missing[k]-1, cmp.Or(err, bad)
	}
	maps.DeleteFunc(missing, func(_ token, n int) bool { return n == 0 })
	if err == nil && len(missing) > 0 {
		l.faultf(t, "HALF DONE: tokens are missing (1) or should not be there (-1): %v", missing)
	}
	return err
}
