package admin

import (
	"fmt"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
)

func removalActions() actionTable {
	return actionTable{
		"DELETE /api/queues/{vhost}/{queue}/contents": purge,
		"DELETE /api/queues/{vhost}/{queue}":          deleteNamedQueue,
		"DELETE /api/queues/{vhost}":                  deleteMatches,

		"DELETE /api/exchanges/{vhost}/{exchange}":                                 described(describeExchangeDeletion, deleteExchange),
		"DELETE /api/bindings/{vhost}/e/{exchange}/{kind}/{destination}/{binding}": described(describeUnbind, unbind),
		"DELETE /api/stream/super-streams/{vhost}/{exchange}":                      described(inGroups(describeSuperStream, describePartitions), deleteSuperStream),
		"DELETE /api/vhosts/{name}":                                                described(inGroups(describeHostAccess, describeHostContents), deleteHost),

		"PUT /api/stream-offsets/{vhost}/{queue}":      moveOffset,
		"DELETE /api/stream-offsets/{vhost}/{queue}":   removeOffsets,
		"DELETE /api/stream-sequences/{vhost}/{queue}": removePublishers,

		"DELETE /api/connections/{connection}":                closeNamed,
		"DELETE /api/stream/connections/{vhost}/{connection}": closeNamed,
		"DELETE /api/connections/username/{user}":             byGroups(described(describeCloseAll, closeConnections)),
	}
}

// undoOfMessages says how long the messages that an action removes can be restored. undoable is false if their queue keeps no history.
func (r *request) undoOfMessages(p *plan.Plan, undoable bool) {
	reach := r.api.Broker.HistoryReach()
	lasts := reach.Undo.Wanted
	if bound := r.api.MaxHistoryTime; bound > 0 {
		lasts = min(lasts, bound)
	}
	switch {
	case !undoable:
		p.LimitUndo(api.NoUndo, "The messages of a temporary queue cannot be restored.")
	case !reach.KeepsHistory:
		p.LimitUndo(api.NoUndo, "There is no reliable undo, because the broker keeps no history.")
	case reach.Lacks > 0:
		p.LimitUndo(api.PartialUndo, fmt.Sprintf("An undo may be partial: publishers need %s of the space that history and undo take.", units.RoundSize(reach.Lacks)))
	case lasts == 0:
		p.LimitUndo(api.FullUndo, "It can be undone while the history has it.")
	default:
		p.LimitUndo(api.FullUndo, fmt.Sprintf("It can be undone for %s.", units.RoundDuration(lasts)))
	}
}

// noteWhoMayUndo says so if the user cannot undo a loss of messages, although another user can.
func (r *request) noteWhoMayUndo(p *plan.Plan) {
	vhost, inHost := r.names["vhost"]
	if !inHost || r.local || p.Undo.Reach == "" || p.Undo.Reach == api.NoUndo {
		return
	}
	permits := r.permits(vhost)
	for i := range p.Steps {
		s := &p.Steps[i]
		if s.Messages == 0 || s.Kind == api.Skips || s.ID == "" || strings.Trim(s.ID, "0123456789") != "" { // only a queue's id is a number
			continue
		}
		if q := access.Queue(s.Object); permits.Check(access.Read, q) != nil && (!r.user.MayAdminister() || permits.Check(access.Write, q) != nil) {
			p.Notef("You may not bring these messages back yourself. Ask an administrator, or a user who may read queue %q.", s.Object)
			return
		}
	}
}
