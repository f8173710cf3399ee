package load

import (
	"context"
	"errors"

	"github.com/millrace-mq/millrace/internal/client"
)

// conclude audits a run whose phases have ended, with the error failed if there was one, and deletes its queues. The queues of a
// failed run stay, for the user to look at.
func (m *Measurement) conclude(ctx context.Context, last *Result, failed error) error {
	w := &m.Workload
	m.gaveUp = failed != nil
	last.Unchecked = append(w.Unchecked(), last.Unchecked...)
	if w.Existing != nil {
		return errors.Join(failed, m.concludeExisting(last))
	}
	if !w.checked() {
		m.enterUnchecked(last)
		if w.StopReading {
			return errors.Join(failed, m.tidy(ctx))
		}
		return failed
	}
	if m.team != nil {
		last.Unchecked = append(last.Unchecked, uncheckedByInstance)
		return m.concludeInstance(ctx, last, failed)
	}
	in := inspection{Measurement: m}
	last.enter(m.audit(func(queue int) remains { return in.inspect(ctx, queue) }))
	if last.Unknown > 0 && len(w.discarding()) == 0 {
		last.Unchecked = append(last.Unchecked, m.whyUnknown(in.err))
	}
	if failed != nil {
		return failed
	}
	if w.mqtt || w.superStream {
		return errors.Join(in.err, m.tidy(ctx))
	}
	return errors.Join(in.err, m.cleanUp(ctx, last))
}

// cleanUp counts what is left in the queues, and deletes them.
func (m *Measurement) cleanUp(ctx context.Context, last *Result) error {
	w, counted := &m.Workload, false
	err := m.manage(ctx, func(a client.Address) (err error) {
		if counted { // some queues may have been deleted already
			return m.manager.remove(ctx, a)
		}
		counted = true
		last.Left, err = undeclare(ctx, a, w)
		return err
	})
	if len(w.discarding()) > 0 || w.keepsConsumed() {
		last.Left = 0 // such queues decide for themselves what they keep
	}
	if w.Reconnect && m.outages.any() {
		last.Left = min(last.Left, last.Queued) // the others were delivered, and an outage swallowed their acks
	}
	return err
}

// enterUnchecked counts the messages of a run that nobody has consumed and compared as unknown.
func (m *Measurement) enterUnchecked(last *Result) {
	last.Unconfirmed, last.Unverified = m.published.unconfirmed(), true
	for queue := 0; queue < len(m.byQueue) && m.Workload.leads(); queue++ { // the first instance counts for all
		routed, refused, unconfirmed := m.published.countRouted(queue)
		if m.Workload.Window == 0 {
			unconfirmed = 0
		}
		last.Unknown += excess(routed, refused+unconfirmed)
	}
}

func (m *Measurement) whyUnknown(err error) string {
	switch w := &m.Workload; {
	case err != nil:
		return "the queues could not be read after the run, so the missing messages may still be there"
	case w.mqtt && !w.Reconnect:
		return "the consumers' clean sessions ended before they were read to the end; --reconnect uses persistent ones"
	case w.mqtt && w.stamped():
		return "the consumers' sessions could not be read to the end"
	case w.AutoAck && !w.keepsConsumed():
		return "without acks, messages that were on their way over a broken connection look the same as lost ones"
	case !w.stamped():
		return "without sequence numbers, repeated messages can hide missing ones"
	}
	return "the queues did not show all their messages after the run; another consumer may hold some"
}

// audit compares what the consumers received with what was published. It calls inspect for the queues that miss messages.
func (m *Measurement) audit(inspect func(queue int) remains) (all findings) {
	w := &m.Workload
	for queue := range m.byQueue {
		found := m.auditReaders(queue, remains{})
		switch {
		case len(w.discarding()) > 0:
		case inspect != nil && (w.keepsConsumed() || w.playsStream(queue)) && (w.Reconnect || m.gaveUp):
			left := inspect(queue)
			found = m.auditReaders(queue, left)
			kept := m.published.auditQueue(queue, nil, left) // after a failure, it must still have what its readers have seen
			found.Lost, found.Unknown = max(found.Lost, kept.Lost), max(found.Unknown, kept.Unknown)
		case w.keepsConsumed() && (found.Unknown == 0 || !w.stamped()): // reading the whole stream again would show no loss
		case found.Unknown+found.Unconfirmed > 0 && inspect != nil:
			found = m.auditReaders(queue, inspect(queue))
		}
		all.add(found)
	}
	if w.Unordered {
		all.Reordered = 0
	}
	return all
}

// auditReaders audits a queue's consumers together, or one by one if each must receive every message.
func (m *Measurement) auditReaders(queue int, left remains) (found findings) {
	ledgers := m.byQueue[queue]
	if !m.Workload.broadcasts() || len(ledgers) == 0 {
		return m.published.auditQueue(queue, ledgers, left)
	}
	for i := range ledgers {
		found.add(m.published.auditQueue(queue, ledgers[i:i+1], left.of(i)))
	}
	return found
}
