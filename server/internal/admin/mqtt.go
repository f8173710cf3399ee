package admin

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend/mqtt"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// ofMQTT collects a list from each virtual host that the user may see.
func ofMQTT[T any](r *request, in func(*mqtt.Server, *state.Host) []T) (all []T) {
	for _, h := range r.api.Broker.Hosts() {
		if r.api.MQTT != nil && r.seesVHost(h.Name) {
			all = append(all, in(r.api.MQTT, h)...)
		}
	}
	return all
}

func listMQTTSessions(r *request) (any, error) {
	sessions := ofMQTT(r, (*mqtt.Server).SessionsIn)
	all := make([]api.MQTTSession, len(sessions))
	for i, s := range sessions {
		all[i] = api.MQTTSession{
			VHost: s.VHost, ClientID: s.ClientID, Connected: s.Connection != "", Queue: s.Queue, Messages: s.Messages,
			Subscriptions: len(s.Subscriptions), ExpiresIn: optional(int(s.ExpiresIn.Seconds()), s.ExpiresIn != 0),
		}
		if r.user.MayMonitor() { // other users may see only their own connections
			all[i].Connection = s.Connection
		}
	}
	return listing[api.MQTTSession]{all, columnsOf[api.MQTTSession](), func(s *api.MQTTSession) string { return s.ClientID }}, nil
}

func listMQTTSubscriptions(r *request) (any, error) {
	var all []api.MQTTSubscription
	for _, s := range ofMQTT(r, (*mqtt.Server).SessionsIn) {
		all = append(all, s.Subscriptions...)
	}
	name := func(s *api.MQTTSubscription) string { return s.ClientID + " " + s.Filter }
	return listing[api.MQTTSubscription]{all, columnsOf[api.MQTTSubscription](), name}, nil
}

func deleteMQTTSessions(r *request) (any, error) {
	return r.deleteFromMQTT("client_id", "sessions", schema.DeletedSessions, (*mqtt.Server).DeleteSessions)
}

func deleteMQTTRetained(r *request) (any, error) {
	r.user.ClientID = access.NoClientID
	return r.deleteFromMQTT("filter", "retained messages", schema.DeletedRetained, (*mqtt.Server).DeleteRetained)
}

type mqttRemover func(*mqtt.Server, *state.Host, mqtt.Deletion) (mqtt.Deleted, error)

// deleteFromMQTT deletes what the query selects, by the given parameter or by prefix. It fails if the user may delete none of that.
func (r *request) deleteFromMQTT(parameter, what string, how schema.Removal, remove mqttRemover) (any, error) {
	c, err := r.caller()
	if err != nil || r.api.MQTT == nil {
		return nil, notFound
	}
	h, query := c.Host.Host, r.URL.Query()
	if query.Has(parameter) == query.Has("prefix") {
		return nil, badRequest("specify either " + parameter + " or prefix")
	}
	d := mqtt.Deletion{
		Name: query.Get(parameter) + query.Get("prefix"), Prefix: query.Has("prefix"), Permits: c.Permits, DryRun: isTrue(query, "dry_run"),
		By: r.author(),
	}
	bulk := c.BeginBulkDeletion(fmt.Sprintln(what, d.Prefix, d.Name), d.DryRun)
	d.Includes = bulk.Includes
	note, record := state.RemovalNote{How: how, Name: fmt.Sprintf("%.255s", d.Name)}, segment.LSN(0)
	if d.Prefix {
		note.Name += "*"
	}
	d.Keep = func(retained []segment.LSN) {
		note.Count = len(retained)
		record = c.LogRemoval(note, retained...)
	}
	first := r.api.Broker.Log().Last() + 1
	result, err := remove(r.api.MQTT, h, d)
	if err == nil {
		bulk.Finish()
	}
	switch {
	case result.Count == 0 && result.Refused > 0 && err == nil:
		err = result.Refusal
	case result.Count > 0 && !d.DryRun:
		if how == schema.DeletedSessions {
			note.Count, note.First = result.Count, first
			record = c.LogRemoval(note)
		}
		r.api.Logger.Info("MQTT "+what+" deleted", "count", result.Count, "vhost", h.Name, "user", r.user.Name, "selected by", r.URL.RawQuery)
	}
	return api.MQTTDeletion{Deleted: result.Count, Refused: result.Refused, Skipped: bulk.Skipped, Messages: result.Messages, Record: uint64(record)}, err
}
