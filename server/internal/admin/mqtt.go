package admin

import (
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/frontend/mqtt"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// ofMQTT gathers what the virtual hosts have that the request may see.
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

var mqttRetainedColumns = columns[mqtt.RetainedView]{
	"vhost":  func(_ *request, m *mqtt.RetainedView) any { return m.VHost },
	"topic":  func(_ *request, m *mqtt.RetainedView) any { return m.Topic },
	"record": func(_ *request, m *mqtt.RetainedView) any { return int64(m.Record) },
	"bytes": func(r *request, m *mqtt.RetainedView) any {
		view, size := r.api.Broker.NewView(), 0
		defer view.Release()
		_ = view.Read(m.Record, func(record segment.Record) error { // it may have been replaced meanwhile
			p, err := record.Publish()
			size = len(p.Body)
			return err
		})
		return size
	},
}

func listMQTTRetained(r *request) (any, error) {
	return listing[mqtt.RetainedView]{ofMQTT(r, (*mqtt.Server).RetainedIn), mqttRetainedColumns, func(m *mqtt.RetainedView) string { return m.Topic }}, nil
}
