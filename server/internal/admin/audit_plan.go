package admin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
)

// maxNotedSteps is how many steps of a result the audit trail spells out.
const maxNotedSteps = 5

// auditPlan gives a result the undo of its records, unless it has one, and logs the note that makes them one entry of the audit trail.
// Those records begin with first. The action is done, so a failure is only a warning.
func (r *request) auditPlan(p *plan.Plan, first segment.LSN) {
	if p.Delegated || !slices.ContainsFunc(p.Steps, hasEffect) {
		return
	}
	result := p.Shown()
	note := schema.PlanNote{
		First: int64(first), Title: fmt.Sprintf("%.*s", maxAuditDetail, p.Title), Result: resultText(result), Object: soleObject(p.Steps), Pending: p.Pending,
	}
	if len(result.VHosts) == 1 {
		note.VHost = result.VHosts[0]
	}
	if !p.Incomplete {
		note.Undoes = int64(p.Undoes)
	}
	byNote := false
	if p.Undo.Action == nil && (p.Undo.Reach == api.FullUndo || p.Undo.Reach == api.PartialUndo) {
		byNote = r.fillUndo(p, note.VHost, first)
	}
	r.aimAtShard(p, note.VHost)
	if undo := p.Undo.Action; byNote {
		note.UndoPath = api.UndoOf(r.shardName(note.VHost), 0).Path
	} else if undo != nil {
		note.UndoPath, note.UndoBody = undo.Path, string(undo.Body)
	}
	record, err := r.api.Broker.Registry().LogPlan(&note, r.author())
	if err != nil {
		r.api.Logger.Warn("result not recorded in the audit trail", "path", r.path, "user", r.user.Name, "error", err)
	} else if byNote {
		p.UndoRecord(note.VHost, record)
		r.aimAtShard(p, note.VHost)
	}
}

func hasEffect(s api.Step) bool {
	return s.Kind != api.Skips && !strings.HasPrefix(s.Subject, "0 ")
}

// soleObject returns the object that all steps name, apart from side effects, or "".
func soleObject(steps []api.Step) (name string) {
	for i := range steps {
		if s := &steps[i]; s.SideEffect || s.Object == "" {
			continue
		} else if name != "" && name != s.Object {
			return ""
		}
		name = steps[i].Object
	}
	return name
}

// resultText sums a result up. It has no samples or filters, because those may quote messages.
func resultText(result *api.Plan) string {
	var texts []string
	for _, s := range result.Steps[:min(len(result.Steps), maxNotedSteps)] {
		texts = append(texts, fmt.Sprintf("%.*s", maxAuditDetail/maxNotedSteps, s.Text))
	}
	if more, all := len(result.Steps)+result.Unlisted-len(texts), result.Totals; more > 0 {
		texts = append(texts, fmt.Sprintf("and %s; in all, %s lost, %d sent and %d skipped", units.Count(more, "more step"), units.Count(all.Lost, "message"), all.Sent, all.Skipped))
	}
	if result.Incomplete {
		texts = append(texts, "incomplete")
	}
	return strings.Join(texts, "; ")
}

// fillUndo sets the undo of a result if one of its records stands for all. It reports true if only its note can.
func (r *request) fillUndo(p *plan.Plan, vhost string, first segment.LSN) (byNote bool) {
	if vhost == "" {
		return false
	}
	log := r.api.Broker.Log()
	all, err := past.RecordsOfPlan(log, r.planNumber, segment.Range{From: first, To: log.Last()})
	if err != nil {
		r.api.Logger.Warn("undo of a result not found", "path", r.path, "error", err)
	}
	if len(all) == 0 || err != nil {
		return len(p.Pending) > 0
	}
	isOfPolicy := func(one past.PlanRecord) bool { return one.Op == schema.PutPolicy || one.Op == schema.DeletePolicy }
	isOther := func(one past.PlanRecord) bool {
		return !slices.Contains([]string{schema.DeleteQueue, schema.DeleteExchange, schema.Unbind}, one.Op)
	}
	switch i, last := slices.IndexFunc(all, isOther), all[len(all)-1]; {
	case last.Op == schema.DeleteVHost:
		p.Undo.Action = api.UndoOfHost(vhost, uint64(last.LSN))
		p.Undo.Command = []string{"undo", fmt.Sprint(last.LSN), "--vhost", vhost, "--yes"}
	case len(all) == 1, isOfPolicy(all[0]) && isOfPolicy(last), i == len(all)-1 && last.Op == schema.NoteRemoval: // the note of deleted MQTT sessions follows their queues
		p.UndoRecord(vhost, last.LSN)
	case i < 0:
		return true
	}
	return false
}

// aimAtShard makes the undo of a record name this group's shard, because each group has its own record numbers.
func (r *request) aimAtShard(p *plan.Plan, vhost string) {
	undo, shard := p.Undo.Action, r.shardName(vhost)
	if undo == nil || shard == vhost || undo.Path != api.UndoOf(vhost, 0).Path {
		return
	}
	undo.Path = api.UndoOf(shard, 0).Path
	p.Undo.Command = append(p.Undo.Command, "--vhost", shard)
}

// shardName returns the name that selects this group's part of a virtual host.
func (r *request) shardName(vhost string) string {
	if v, _ := r.api.Broker.Access().VHost(vhost); v.Shard > 0 && !v.Remote {
		return schema.ShardName(vhost, v.Shard)
	}
	return vhost
}
