package admin

import (
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend/mqtt"
	"github.com/millrace-mq/millrace/server/internal/state"
)

func deleteMQTTSessions(r *request) (any, error) {
	return deleteFromMQTT(r, "client_id", "sessions", (*mqtt.Server).DeleteSessions)
}

func deleteMQTTRetained(r *request) (any, error) {
	r.user.ClientID = access.NoClientID
	return deleteFromMQTT(r, "filter", "retained messages", (*mqtt.Server).DeleteRetained)
}

// deleteFromMQTT deletes what the query selects, by the given parameter or by prefix. It fails if the user may delete none of that.
func deleteFromMQTT(r *request, parameter, what string, remove func(*mqtt.Server, *state.Host, mqtt.Deletion) (mqtt.Deleted, error)) (any, error) {
	h, err := r.host()
	if err != nil || r.api.MQTT == nil {
		return nil, notFound
	}
	query := r.URL.Query()
	if query.Has(parameter) == query.Has("prefix") {
		return nil, badRequest("specify either " + parameter + " or prefix")
	}
	d := mqtt.Deletion{
		Name: query.Get(parameter) + query.Get("prefix"), Prefix: query.Has("prefix"), Permits: r.permits(h.Name), DryRun: isTrue(query, "dry_run"),
	}
	result, err := remove(r.api.MQTT, h, d)
	switch {
	case result.Count == 0 && result.Refused > 0 && err == nil:
		err = result.Refusal
	case result.Count > 0 && !d.DryRun:
		r.api.Logger.Info("MQTT "+what+" deleted", "count", result.Count, "vhost", h.Name, "user", r.user.Name, "selected by", r.URL.RawQuery)
	}
	return map[string]int{"deleted": result.Count, "refused": result.Refused}, err
}
