package admin

import (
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

var mqttSessionColumns = columns[mqtt.SessionView]{
	"vhost":     func(_ *request, s *mqtt.SessionView) any { return s.VHost },
	"client_id": func(_ *request, s *mqtt.SessionView) any { return s.ClientID },
	"connected": func(_ *request, s *mqtt.SessionView) any { return s.Connection != "" },
	"connection": func(r *request, s *mqtt.SessionView) any {
		if s.Connection == "" || !r.user.MayMonitor() { // others see their own connections only
			return absent{}
		}
		return s.Connection
	},
	"queue":         func(_ *request, s *mqtt.SessionView) any { return s.Queue },
	"messages":      func(_ *request, s *mqtt.SessionView) any { return s.Messages },
	"subscriptions": func(_ *request, s *mqtt.SessionView) any { return len(s.Subscriptions) },
	"expires_in_seconds": func(_ *request, s *mqtt.SessionView) any {
		if s.ExpiresIn == 0 {
			return absent{}
		}
		return int(s.ExpiresIn.Seconds())
	},
}

func listMQTTSessions(r *request) (any, error) {
	return listing[mqtt.SessionView]{ofMQTT(r, (*mqtt.Server).SessionsIn), mqttSessionColumns, func(s *mqtt.SessionView) string { return s.ClientID }}, nil
}

var mqttSubscriptionColumns = columns[mqtt.SubscriptionView]{
	"vhost":     func(_ *request, s *mqtt.SubscriptionView) any { return s.VHost },
	"client_id": func(_ *request, s *mqtt.SubscriptionView) any { return s.ClientID },
	"filter":    func(_ *request, s *mqtt.SubscriptionView) any { return s.Filter },
	"qos":       func(_ *request, s *mqtt.SubscriptionView) any { return int(s.QoS) },
}

func listMQTTSubscriptions(r *request) (any, error) {
	var all []mqtt.SubscriptionView
	for _, s := range ofMQTT(r, (*mqtt.Server).SessionsIn) {
		all = append(all, s.Subscriptions...)
	}
	return listing[mqtt.SubscriptionView]{all, mqttSubscriptionColumns, func(s *mqtt.SubscriptionView) string { return s.ClientID + " " + s.Filter }}, nil
}
