package inspect

import (
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/tools/internal/display"
)

// removalNote is what a [schema.NoteRemoval] says about the removed messages.
type removalNote struct {
	how     schema.Removal
	count   int64
	to      []string
	edited  string
	resumes bool // it is a later batch of a move
}

func readRemovalNote(t amqp.Table) removalNote {
	f := &schema.Fields{Table: t}
	n := removalNote{how: schema.Removal(f.Text("how")), count: f.Int("messages"), resumes: schema.Optional[bool](f, "resumes")}
	n.edited = schema.Optional[string](f, "edited")
	for _, place := range schema.Optional[[]any](f, "to") {
		if name, ok := place.(string); ok {
			n.to = append(n.to, name)
		}
	}
	return n
}

// String returns the detail of the note's entry.
func (n *removalNote) String() string {
	switch n.how {
	case schema.MovedAway:
		return "to " + strings.Join(n.to, ", ")
	case schema.Replayed:
		if n.count == 0 {
			return "started"
		}
	case schema.Limited:
		return "by a policy, about " + units.Count(n.count, "message") + " at once"
	case schema.LimitUndone:
		return units.Count(n.count, "message") + " restored"
	case schema.DeletedSessions:
		return units.Count(n.count, "session")
	case schema.SetOffset:
		return strings.Join(n.to, ", ")
	case schema.DeletedOffsets:
		return units.Count(n.count, "offset") + ": " + strings.Join(n.to, ", ")
	case schema.ForgotPublishers:
		return units.Count(n.count, "publisher")
	}
	text := units.Count(n.count, "message")
	if len(n.to) > 0 {
		text += " to " + display.Names(n.to)
	}
	if n.edited != "" {
		text += "; edited: " + n.edited
	}
	return text
}

// absorb adds the next entry to d, and reports true, if that is a later batch of the same move, or the note of the same decision.
func (d *auditEntry) absorb(next *auditEntry) bool {
	if how := next.removal.how; how == schema.CommittedBranch || how == schema.RolledBackBranch {
		return d.removal.how == "" && next.Operation == d.Operation && next.Object == d.Object && next.VHost == d.VHost
	}
	if !next.removal.resumes || next.Operation != d.Operation || next.By != d.By || next.From != d.From || next.Object != d.Object || next.VHost != d.VHost {
		return false
	}
	d.removal.count += next.removal.count
	for _, name := range next.removal.to {
		if !slices.Contains(d.removal.to, name) {
			d.removal.to = append(d.removal.to, name)
		}
	}
	d.Detail = d.removal.String()
	return true
}
