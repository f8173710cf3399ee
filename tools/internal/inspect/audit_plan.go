package inspect

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/schema"
)

// maxHeldEntries bounds the entries that wait for the notes of plans. A crash leaves a plan without a note, and so does a plan whose note
// is in another group's log.
const maxHeldEntries = 1 << 18

// auditTrail makes one entry of each applied plan, and emits all entries in the order of their records.
type auditTrail struct {
	emit   func(*api.AuditChange) error
	held   []*auditEntry           // the last one may still absorb the next
	byPlan map[int64][]*auditEntry // of the plans whose notes have yet to come
}

// add takes the entry of the next record.
func (t *auditTrail) add(e *auditEntry) error {
	own := t.byPlan[e.plan]
	if e.plan == 0 {
		own = t.held
	}
	if len(own) > 0 && own[len(own)-1].absorb(e) {
		return nil
	}
	if t.held = append(t.held, e); e.Operation == schema.NotePlan {
		e.fold(own)
		delete(t.byPlan, e.plan)
	} else if e.plan != 0 {
		t.byPlan[e.plan] = append(own, e)
	}
	if len(t.held) > maxHeldEntries {
		clear(t.byPlan)
	}
	return t.flush(1)
}

// flush emits the entries that no note can change any more, but keeps the last few.
func (t *auditTrail) flush(keep int) error {
	for ; len(t.held) > keep && t.byPlan[t.held[0].plan] == nil; t.held = t.held[1:] {
		if e := t.held[0]; !e.folded {
			if err := t.emit(&e.AuditChange); err != nil {
				return err
			}
		}
	}
	return nil
}

// end emits the rest.
func (t *auditTrail) end() error {
	clear(t.byPlan)
	return t.flush(0)
}

// fold makes one entry of a plan's note and the entries of its own records.
func (note *auditEntry) fold(own []*auditEntry) {
	if n := &note.note; n.UndoPath != "" {
		note.Undo = &api.Action{Method: http.MethodPost, Path: n.UndoPath, Body: []byte(n.UndoBody)}
		if n.UndoBody == "" {
			note.Undo.Body = api.UndoOf("", note.LSN).Body
		}
	}
	head := note.headAmong(own)
	if note.folded = head != note; note.folded {
		head.Title, head.Result = note.Title, note.Result
		head.Undo, head.Undoes = cmp.Or(note.Undo, head.Undo), cmp.Or(head.Undoes, note.Undoes)
	}
	for _, e := range own {
		if e != head {
			e.folded, e.PartOf = true, head.LSN
			head.Parts = append(head.Parts, e.AuditChange)
		}
	}
}

// headAmong returns the entry that stands for a plan: the one that its undo names, or the last if all say the same, or else the note.
func (note *auditEntry) headAmong(own []*auditEntry) *auditEntry {
	own = slices.DeleteFunc(slices.Clone(own), func(e *auditEntry) bool {
		return e.Operation == string(schema.Limited) || e.Operation == removedCopies
	})
	undone := note.Undo.Record()
	if len(own) == 0 || undone == note.LSN {
		return note
	}
	if i := slices.IndexFunc(own, func(e *auditEntry) bool { return e.LSN == undone }); i >= 0 {
		return own[i]
	}
	last := own[len(own)-1]
	if slices.ContainsFunc(own, func(e *auditEntry) bool { return e.Operation != last.Operation || e.Object != last.Object }) {
		return note
	}
	return last
}
