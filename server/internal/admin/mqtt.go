package admin

import (
	"github.com/millrace-mq/millrace/internal/api"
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
