package admin

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/frontend/mqtt"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// mqttDeletion deletes the sessions or retained messages that a request selects, by a parameter or by prefix.
type mqttDeletion struct {
	parameter, noun string
	how             schema.Removal
	remove          func(*mqtt.Server, *state.Host, mqtt.Deletion) (mqtt.Deleted, error)

	answer  api.MQTTDeletion
	first   []mqtt.RetainedView // the first that it takes; of a session, Topic is the client identifier
	undated uint64              // the digest of the sessions without a queue, whose age no record shows
}

func deleteMQTTSessions(r *request, p *plan.Plan) error {
	d := &mqttDeletion{parameter: "client_id", noun: "session", how: schema.DeletedSessions, remove: (*mqtt.Server).DeleteSessions}
	err := d.run(r, p)
	if len(p.Steps) > 0 && d.answer.Messages > 0 {
		s := &p.Steps[0]
		s.Messages, s.Detail = d.answer.Messages, ", with "+units.Count(d.answer.Messages, "message")+s.Detail
	}
	if p.DryRun && d.answer.Deleted > 0 {
		p.Notef("Connected clients are disconnected, and wills are published. An undo does not take those back.")
	}
	return err
}

func deleteMQTTRetained(r *request, p *plan.Plan) error {
	r.user.ClientID = access.NoClientID
	d := &mqttDeletion{parameter: "filter", noun: "retained message", how: schema.DeletedRetained, remove: (*mqtt.Server).DeleteRetained}
	err := d.run(r, p)
	if len(p.Steps) > 0 {
		p.Steps[0].Messages = d.answer.Deleted
	}
	readable := retainedList{permits: make(map[string]*access.Cache)}
	for _, m := range d.first {
		if readable.mayRead(r, &m) {
			r.sampleMessage(p, "", m.Record, 0)
		}
	}
	return err
}

// run fails if the user may delete none of the matches.
func (d *mqttDeletion) run(r *request, p *plan.Plan) error {
	c, err := r.caller()
	if err != nil || r.api.MQTT == nil {
		return notFound
	}
	query := r.URL.Query()
	if query.Has(d.parameter) == query.Has("prefix") {
		return badRequest("specify either " + d.parameter + " or prefix")
	}
	if err := r.noteDryRun(p, isTrue(query, "dry_run")); err != nil {
		return err
	}
	asked := mqtt.Deletion{
		Name: query.Get(d.parameter) + query.Get("prefix"), Prefix: query.Has("prefix"), Permits: c.Permits, DryRun: p.DryRun, By: r.author(),
	}
	result, err := d.delete(r, p, c, asked)
	if err == nil && result.Count == 0 && result.Refused > 0 {
		err = result.Refusal
	}
	if err != nil && (p.DryRun || result.Count == 0) {
		return err
	}
	d.answer.Deleted, d.answer.Refused, d.answer.Messages = result.Count, result.Refused, result.Messages
	d.describe(r, p, &asked)
	return cmp.Or(err, p.SetAnswer(d.answer))
}

func (d *mqttDeletion) delete(r *request, p *plan.Plan, c *topology.Caller, asked mqtt.Deletion) (mqtt.Deleted, error) {
	checks := p.DryRun && r.stage == applying // that must not replace the dry run which the user has seen
	bulk, later := c.BeginBulkDeletion(fmt.Sprintln(d.noun, asked.Prefix, asked.Name), p.DryRun && !checks), 0
	asked.Includes = func(name string, record segment.LSN) bool {
		if record > p.UpTo && r.stage != 0 {
			later++
			return false
		}
		if !bulk.Includes(name) {
			return false
		}
		if record == 0 {
			d.undated += uint64(crc32.ChecksumIEEE([]byte(name)))
		}
		if len(d.first) < namesShown {
			d.first = append(d.first, mqtt.RetainedView{VHost: c.Host.Name, Topic: name, Record: record})
		}
		return true
	}
	note := state.RemovalNote{How: d.how, Name: fmt.Sprintf("%.255s", asked.Name)}
	if asked.Prefix {
		note.Name += "*"
	}
	asked.Keep = func(retained []segment.LSN) {
		note.Count = len(retained)
		d.answer.Record = uint64(c.LogRemoval(note, retained...))
	}
	first := r.api.Broker.Log().Last() + 1
	result, err := d.remove(r.api.MQTT, c.Host.Host, asked)
	if d.answer.Skipped = bulk.Skipped + later; err == nil && !checks {
		bulk.Finish()
	}
	if result.Count > 0 && !p.DryRun {
		if d.how == schema.DeletedSessions {
			note.Count, note.First = result.Count, first
			d.answer.Record = uint64(c.LogRemoval(note))
		}
		r.api.Logger.Info("MQTT "+d.noun+"s deleted", "count", result.Count, "vhost", c.Host.Name, "user", r.user.Name, "selected by", r.URL.RawQuery)
	}
	return result, err
}

func (d *mqttDeletion) describe(r *request, p *plan.Plan, asked *mqtt.Deletion) {
	vhost, n := r.names["vhost"], d.answer.Deleted
	p.Title = "Delete MQTT " + d.noun + "s"
	if !asked.Prefix {
		p.Filters = []string{fmt.Sprintf("%s %q", strings.ReplaceAll(d.parameter, "_", " "), asked.Name)}
	} else if asked.Name != "" {
		p.Filters = []string{fmt.Sprintf("names that begin with %q", asked.Name)}
	}
	deleted := api.Step{Kind: api.Loses, Subject: units.Count(n, d.noun), Verb: "deleted", VHost: vhost, ID: fmt.Sprint(d.undated)}
	if p.DryRun && n > 0 {
		var names []string
		for _, m := range d.first {
			names = append(names, fmt.Sprintf("%.200q", m.Topic))
		}
		deleted.Detail = ": " + firstOf(names, n)
	}
	p.Add(deleted)
	skip := func(n int, why string) {
		if n > 0 {
			p.Add(api.Step{Kind: api.Skips, Subject: units.Count(n, d.noun), Verb: "skipped", Detail: ": " + why, VHost: vhost})
		}
	}
	skip(d.answer.Refused, "no permission")
	skip(d.answer.Skipped, "not shown by the dry run; repeat the deletion to take all matches")
	p.Incomplete = d.answer.Refused > 0 && !p.DryRun
	if n > 0 {
		r.undoOfMessages(p, true)
		if !p.DryRun && d.answer.Record == 0 {
			p.LimitUndo(api.NoUndo, "There is no undo, because the disk had no room for its record.")
		}
		p.UndoRecord(r.place, segment.LSN(d.answer.Record))
	}
}
