package admin

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
)

func removalActions() actionTable {
	return actionTable{
		"DELETE /api/queues/{vhost}/{queue}/contents": described(describePurge, purgeQueue),
	}
}

func describePurge(r *request, p *plan.Plan) error {
	if err := r.mayReadQueue(); err != nil {
		return err
	}
	q, err := r.queue()
	if err != nil {
		return err
	}
	p.Title = fmt.Sprintf("Purge queue %q", q.Name)
	n := q.Ready + q.Waiting.Total()
	p.Add(api.Step{Kind: api.Loses, Subject: units.Count(n, "message"), Verb: "purged", VHost: r.names["vhost"], Object: q.Name, ID: fmt.Sprint(q.ID), Messages: n})
	r.undoOfMessages(p, true)
	return nil
}

// undoOfMessages says how long the messages that an action removes can be restored. undoable is false if their queue keeps no history.
func (r *request) undoOfMessages(p *plan.Plan, undoable bool) {
	switch reach := r.api.Broker.HistoryReach(); {
	case !undoable:
		p.LimitUndo(api.NoUndo, "The messages cannot be restored.")
	case reach.Lacks > 0:
		p.LimitUndo(api.PartialUndo, fmt.Sprintf("An undo may be partial: publishers need %s of the space that history and undo take.", units.RoundSize(reach.Lacks)))
	default:
		p.LimitUndo(api.FullUndo, "It can be undone.")
	}
}
