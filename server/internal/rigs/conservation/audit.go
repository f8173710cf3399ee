package conservation

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
)

var (
	// ErrLost says that a confirmed message was neither consumed nor removed at a user's request.
	ErrLost = errors.New("confirmed messages are not accounted for")
	// ErrLoop says that a message is stored or consumed more often than the run explains.
	ErrLoop = errors.New("messages loop or are doubled")
)

// An error shows this many messages, and this many events of each.
const maxShown = 12

// audit compares the two accounts of a ledger, whose lock it needs.
type audit struct {
	*Ledger
	accounts map[string]*account
	missed   int // records that the history dropped before they were copied
}

// account is what the logs say about one confirmed message.
type account struct {
	confirmation
	name           string
	copies         int
	arrivals       int // copies that a publisher, a move or a bridge has stored
	acks           int
	unroutable     int         // copies that reached no queue
	discarded      int         // copies that a restore has discarded, and that have not yet explained a peer's ack
	deletedWith    []queueName // without a request. The log omits the last acks before a deletion, so these may be acks
	mayBeDuplicate bool
	fates          []Fate
	faults         []string
	events         []event

	routed            map[source]int
	entries, restores int    // how often it has entered a queue, and how often by a restore
	surplus           string // describes copies that nothing explains
}

type event struct {
	at    segment.LSN
	what  string
	queue *history.Queue // may be nil
}

func (a *account) note(at segment.LSN, what string, q *history.Queue) {
	a.events = append(a.events, event{at, what, q})
}

func (a *account) faultf(format string, args ...any) {
	a.faults = append(a.faults, fmt.Sprintf(format, args...))
}

// balance compares the account with the number of times that clients have consumed the message, and operators have republished it.
func (a *account) balance(consumed, republished int) {
	forwarded := max(a.arrivals-1-republished, 0)
	if stored := a.arrivals + a.unroutable; republished > 0 && stored <= republished {
		a.faultf("was republished %d times, but stored only %d times in all", republished, stored)
	}
	if consumed > 0 {
		a.fates = append(a.fates, Consumed)
	}
	if len(a.deletedWith) > 0 && a.acks+len(a.deletedWith) > consumed+forwarded {
		a.faultf("was deleted with %v, which no user asked for", a.deletedWith[0])
	}
	unexplained := a.acks > consumed+forwarded
	switch {
	case len(a.faults) > 0 || !unexplained && len(a.fates) > 0:
	case a.afterBackup && a.copies == 0:
		a.fates = append(a.fates, Discarded)
	case a.optional && a.copies == 0:
	case a.mayBeDuplicate:
		a.fates = append(a.fates, Duplicate)
	case unexplained:
		a.faultf("has %d acks in the log, but was consumed %d times and forwarded %d times", a.acks, consumed, forwarded)
	default:
		a.faultf("has disappeared without a cause")
	}
}

func (a *account) String() string {
	text := a.name + " " + strings.Join(a.faults, ", and ")
	for _, e := range a.events[max(0, len(a.events)-maxShown):] {
		text += fmt.Sprintf("\n    record %d: %s", e.at, e.what)
		if e.queue != nil {
			text += " " + nameOfQueue(e.queue).String()
		}
	}
	return text
}

// Judge counts the fates of the confirmed messages, as far as the logs have been read. A message in several queues may have several.
// A run that empties its queues itself calls it in place of [Ledger.Check].
func (l *Ledger) Judge() (map[Fate]int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := &audit{Ledger: l, accounts: map[string]*account{}}
	for name, c := range l.confirmed {
		all.accounts[name] = &account{confirmation: c, name: name, discarded: l.discarded[name]}
	}
	for name, log := range l.logs {
		if err := all.replay(name, log); err != nil {
			return nil, fmt.Errorf("the log of group %d of broker %d: %w", name.group, name.broker, err)
		}
	}
	fates := map[Fate]int{}
	var looping, lost []*account
	for name, a := range all.accounts {
		if l.drained[name] > max(a.entries, 1)+l.faults {
			a.surplus = fmt.Sprintf("has entered queues %d times, but was drained %d times", a.entries, l.drained[name])
		}
		if a.surplus != "" {
			a.faults = []string{a.surplus}
			looping = append(looping, a)
		} else {
			a.balance(l.consumed[name], l.republished[name])
			if len(a.faults) > 0 {
				lost = append(lost, a)
			}
		}
		for _, fate := range a.fates {
			fates[fate]++
		}
	}
	if len(looping) > 0 {
		return fates, all.report(ErrLoop, looping)
	}
	return fates, all.report(ErrLost, lost)
}

// report returns an error that describes the first of the faulty accounts, or nil if there are none.
func (a *audit) report(kind error, faulty []*account) error {
	if len(faulty) == 0 {
		return nil
	}
	slices.SortFunc(faulty, func(a, b *account) int { return a.order - b.order })
	text := ""
	if a.missed > 0 {
		text = fmt.Sprintf(" (%d records had left the history before they were read)", a.missed)
	}
	for _, f := range faulty[:min(len(faulty), maxShown)] {
		text += "\n  " + f.String()
	}
	return fmt.Errorf("%w: %d of %d%s", kind, len(faulty), len(a.accounts), text)
}
