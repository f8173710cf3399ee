package render

import (
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/tools/history"
)

// humanBranch prints a record of a prepared transaction.
func (r *Renderer) humanBranch(e *Entry) error {
	b, err := history.ReadBranchRecord(e.Record)
	if err != nil {
		return err
	}
	r.print("  " + b.Kind.String())
	if b.Kind != 0 {
		r.print(" " + b.ID.Text())
	}
	if b.User.Name != "" {
		r.print(" of user " + safe(b.User.Name))
	}
	if b.IsHeld() {
		p, flags, queues := b.Message()
		return r.humanMessage(e, &p, flags, queues)
	}
	r.print(" in vhost " + safe(r.vhostName(e.Record.VHost())))
	switch {
	case b.Kind == schema.BranchPrepared && len(b.Accepted) > 0:
		r.printf(", acks: %d", len(b.Accepted))
	case b.Kind == schema.BranchChecked:
		r.printf(", check-back %d", b.Checks)
	case b.IsOutcome() && b.Messages+b.Acks > 0:
		r.printf(", prepared in record %d", b.First)
	}
	if b.Operator != "" {
		r.print(", decided by " + safe(b.Operator))
	}
	r.print("\n")
	return nil
}

// branchFields is humanBranch for JSON.
func (r *Renderer) branchFields(o *object, e *Entry) error {
	b, err := history.ReadBranchRecord(e.Record)
	if err != nil {
		return err
	}
	if b.IsHeld() {
		p, flags, queues := b.Message()
		if err := r.messageFields(o, &p, flags, queues); err != nil {
			return err
		}
	}
	o.text("step", b.Kind.String())
	if b.Kind != 0 {
		o.text("transaction", b.ID.Text())
	}
	for _, field := range [][2]string{{"user", b.User.Name}, {"check_queue", b.CheckQueue}, {"by", b.Operator}, {"from", b.Peer}} {
		if field[1] != "" {
			o.text(field[0], field[1])
		}
	}
	switch {
	case b.Kind == schema.BranchPrepared:
		o.number("acks", uint64(len(b.Accepted)))
	case b.Kind == schema.BranchChecked:
		o.number("checks", b.Checks)
	case b.IsOutcome():
		o.number("prepared", b.First)
		o.number("messages", b.Messages)
		o.number("acks", b.Acks)
	}
	return nil
}
