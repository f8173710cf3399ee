package schema

import "github.com/millrace-mq/millrace/internal/wire/amqp"

// Plan is the field with a number that the records of one applied plan share with its [PlanNote]. It accompanies the field "by".
const Plan = "plan"

// PlanNote is a [NotePlan] record without its author. It follows the records of an applied plan, and makes them one entry of the audit trail.
type PlanNote struct {
	First         int64  // the plan's records lie between this one and the note
	VHost, Object string // empty unless the plan had exactly one
	Title, Result string // for people
	Undoes        int64  // the record that the plan has undone in full, or 0
	// Pending names the queues that the plan deletes after its note, as a deleted bridge does when it ends.
	Pending []string
	// UndoPath and UndoBody are the POST request that undoes the plan. Without a body, the undo is that of the note's own record.
	UndoPath, UndoBody string
}

// Table returns the fields of the record.
func (n *PlanNote) Table() amqp.Table {
	t := amqp.Table{"op": NotePlan, "first": n.First, "title": n.Title, "result": n.Result}
	for name, text := range map[string]string{"vhost_name": n.VHost, "name": n.Object, "undo_path": n.UndoPath, "undo_body": n.UndoBody} {
		if text != "" {
			t[name] = text
		}
	}
	if len(n.Pending) > 0 {
		names := make([]any, len(n.Pending))
		for i, name := range n.Pending {
			names[i] = name
		}
		t["pending"] = names
	}
	if n.Undoes != 0 {
		t["undoes"] = n.Undoes
	}
	return t
}

// PlanNote is the inverse of [PlanNote.Table].
func (f *Fields) PlanNote() PlanNote {
	text := func(name string) string { return Optional[string](f, name) }
	n := PlanNote{
		First: f.Int("first"), VHost: text("vhost_name"), Object: text("name"), Title: text("title"), Result: text("result"),
		Undoes: f.OptionalInt("undoes"), UndoPath: text("undo_path"), UndoBody: text("undo_body"),
	}
	for _, name := range Optional[[]any](f, "pending") {
		if name, ok := name.(string); ok {
			n.Pending = append(n.Pending, name)
		}
	}
	return n
}

// Undoable reports whether an undo takes the number of a topology record. The parts of a virtual host's deletion come back only with it.
func (f *Fields) Undoable() bool {
	op := Optional[string](f, "op")
	if f.Has("vhost_name") {
		return false
	}
	switch op {
	case DeleteVHost, DeleteExchange, Unbind:
		return true
	case PurgeQueue, DeleteQueue:
		return f.Has("removed") && !f.Has("exchange")
	case CancelWaiting:
		return !f.Has("exchange")
	case RestoreQueue:
		return Optional[string](f, "cause") == "seek"
	case PutPolicy, DeletePolicy:
		return f.Has(Definition)
	case NoteRemoval:
		switch Removal(Optional[string](f, "how")) {
		case Moved, Retried, Discarded:
			return !f.Has("resumes")
		case DeletedSessions:
			return f.Has("first")
		case DeletedRetained:
			return f.Has("removed")
		}
	}
	return false
}
