package conservation

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// Fault records that the run has injected a fault, after which a publisher or a bridge may send each message once more.
func (l *Ledger) Fault() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faults++
}

// AllowCopy records that a client has sent a message again. Unlike [Ledger.Republish], it does not demand the copy.
func (l *Ledger) AllowCopy(message string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.resent[message]++
}

// AllowReturn records that bridges may take the messages of the queues with a prefix away and bring them back, once more.
func (l *Ledger) AllowReturn(prefix string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.returns[prefix]++
}

// source is where the copies of a message in a queue come from: a record that the broker has copied, or with 0 a publisher or a bridge.
type source struct {
	queue    queueName
	original segment.LSN
}

// noteMoves notes the messages that a record says an operator has moved or retried.
func (p *replay) noteMoves(r record) {
	if r.Kind() != segment.KindSettle {
		return
	}
	if s, _ := r.Settle(); s.Reason.Removes() && s.Cause() == segment.RemovedMoved { // apply reports a malformed record
		for span := range s.Ranges() {
			for lsn := span.From; lsn <= span.To; lsn++ {
				p.moved[lsn] = true
			}
		}
	}
}

// countCopy notes a message that is routed to its queues, and finds a fault if one of them gets it more often than the run explains.
func (p *replay) countCopy(r record, published *segment.Publish, header *amqp.Header, a *account) error {
	link, err := published.Link()
	if err != nil {
		return err
	}
	link.Original = copies.Original(link)
	// A local bridge and a replay mark their copies as moved too.
	resent := r.Flags()&segment.FlagMoved != 0 && !p.moved[link.Original]
	if resent || r.Flags()&(segment.FlagMoved|segment.FlagDeadLettered|segment.FlagForwarded) == 0 {
		link.Original = 0
	} else if r.Flags()&segment.FlagDeadLettered != 0 && message.DeathReason(header) == "maxlen" {
		return nil // the log does not name the full queues that refused the original
	}
	if a.routed == nil {
		a.routed = map[source]int{}
	}
	for _, id := range r.queues {
		q := p.topology.Queue(id)
		if q == nil || q.Keeps != "" {
			continue
		}
		from := source{nameOfQueue(q), link.Original}
		if a.routed[from]++; a.routed[from] > p.allowedCopies(a, from) {
			a.surplus = fmt.Sprintf("was stored in %v %d times, but the run explains only %d", from.queue, a.routed[from], p.allowedCopies(a, from))
		}
	}
	return nil
}

func (p *replay) allowedCopies(a *account, from source) int {
	if from.original != 0 { // a move or a dead letter is atomic, so no fault repeats it
		return cmp.Or(p.entries[slot{a, from.original}], 1) + p.resent[a.name]
	}
	sent := 1 + p.resent[a.name] + p.faults
	for prefix, returns := range p.returns {
		if strings.HasPrefix(from.queue.Name, prefix) { // a bridge also carries what a restore has brought back
			return (sent + a.restores) * (1 + returns)
		}
	}
	return sent
}
