package admin

import (
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// bridgeHostOf returns the virtual host of the bridge that a change concerns, or "".
func bridgeHostOf(c access.Change) string {
	switch c := c.(type) {
	case access.SetVHostParameter:
		return c.Parameter.VHost
	case access.ClearVHostParameter:
		return c.VHost
	}
	return ""
}

// describeBridge describes the change of a bridge's parameter, without its passwords.
func (r *request) describeBridge(p *plan.Plan, c *proposal, vhost, component, name string) {
	present, existed := c.before.VHostParameter(vhost, component, name)
	next, exists := c.after.VHostParameter(vhost, component, name)
	var both [2]values
	for i, one := range []access.VHostParameter{present, next} {
		if one.Value == "" {
			continue
		}
		var fields map[string]field
		settings := object{"owner": cmp.Or(one.Owner.Name, access.OperatorName)}
		if json.Unmarshal([]byte(spec.Redact(one.Value)), &fields) != nil { // a set is a list
			settings["value"] = json.RawMessage(one.Value)
		}
		for key, f := range fields {
			settings[key] = f.value
		}
		both[i] = valuesOf(settings)
	}
	// For a user who does not see the passwords, the difference would confirm a guess.
	if existed && exists && r.seesPasswords(present) && spec.Redact(present.Value) == spec.Redact(next.Value) {
		both[0]["password"], both[1]["password"] = secret+present.Value, secret+next.Value
	}
	setting{fmt.Sprintf("%s %q", componentNoun(component), name), vhost, name, present.ID}.describe(p, both[0], both[1])
}

// describeBacklogs describes the messages that the bridges of a virtual host would no longer forward.
func (r *request) describeBacklogs(p *plan.Plan, vhost string, after *access.State, policies []*state.Change) error {
	vh := r.api.Broker.VHost(vhost)
	if vh == nil || r.api.Backlogs == nil {
		return nil
	}
	if shard, _ := vh.Shard(); shard > 0 { // the first shard runs the bridges
		return nil
	}
	all, err := r.api.Backlogs(r.Context(), vh, &bridge.Future{Access: after, Inventory: vh.InventoryAfter(policies)})
	for _, b := range all {
		step := api.Step{
			Kind: api.Loses, Subject: units.Count(b.Messages, "message"), Verb: "left behind", Detail: "in " + backlogText(&b),
			VHost: vhost, Object: b.Queue, ID: b.Link.ID() + b.At, Messages: int(max(b.Messages, 0)), SideEffect: b.Messages != 0,
		}
		if b.Deleted {
			step.Verb, step.Detail = "deleted", "with "+backlogText(&b)
		}
		if b.Messages == bridge.Unknown {
			step.Subject, step.ID = "an unknown number of messages", step.ID+" unknown"
			step.Detail += "; they cannot be counted from here"
		}
		p.Add(step)
		switch {
		case b.Messages == 0:
		case !b.Deleted:
			p.Notef("Messages that are left behind stay in their queue, and are forwarded only if the bridge reads it again.")
		case b.At == "":
			p.Pending = append(p.Pending, b.Queue)
			p.LimitUndo(api.PartialUndo, "'millrace undo' can bring back the queue with its messages, but not the bridge.")
		default:
			p.LimitUndo(api.NoUndo, "This broker cannot restore the messages that are deleted at another.")
		}
	}
	return err
}

func backlogText(b *bridge.Backlog) string {
	place, link := fmt.Sprintf("queue %q", b.Queue), fmt.Sprintf("shovel %q", b.Link.Name)
	if b.Queue == "" {
		place = "the session"
	}
	if b.At != "" {
		place += " at " + b.At
	}
	if b.Link.Kind != bridge.Shovel {
		link = fmt.Sprintf("exchange %q from upstream %q", b.Link.Local, b.Link.Name)
	}
	return place + ", the backlog of " + link
}
