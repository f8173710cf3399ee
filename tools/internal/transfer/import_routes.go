package transfer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/internal/remote"
	"github.com/millrace-mq/millrace/tools/render"
)

const (
	// exactRoutes is how many messages a dry run routes one by one. Later ones take the route of an earlier one with the same exchange and key.
	exactRoutes = 1000
	// maxRoutes bounds the requests in all.
	maxRoutes = 10_000
	// maxRoutedBytes bounds the headers and the body in a request, which has them in its URL.
	maxRoutedBytes = 8 << 10
)

// routeAsker asks a destination which queues a message would reach.
type routeAsker struct {
	ctx    context.Context
	broker *remote.Broker // nil for an AMQP URL

	asked     int
	byKey     map[[3]string][]string // by virtual host, exchange and key
	estimated bool
	fault     error // why some routes are unknown
}

func newRouteAsker(ctx context.Context, d *destination) *routeAsker {
	a := &routeAsker{ctx: ctx, broker: d.via, byKey: make(map[[3]string][]string)}
	if a.broker == nil && !d.chosen.Remote {
		a.broker, _ = d.chosen.Connect() // the dry run reports an absent broker
	}
	return a
}

// queues returns the queues that a message would reach, if the destination tells.
func (a *routeAsker) queues(vhost, exchange, key string, m *archive.Message) (_ []string, known bool) {
	route := [3]string{vhost, exchange, key}
	queues, seen := a.byKey[route]
	switch {
	case seen && a.asked >= exactRoutes:
		a.estimated = true
		return queues, true
	case a.broker == nil:
		a.fault = errors.New("AMQP cannot list bindings; give a management URL of Millrace")
	case a.asked >= maxRoutes:
		a.fault = fmt.Errorf("the messages have more than %d routing keys", maxRoutes-exactRoutes)
	default:
		a.asked++
		var answer struct{ Queues []string }
		at := fmt.Sprintf("/api/exchanges/%s/%s/route?%s", url.PathEscape(vhost), url.PathEscape(exchange), a.query(key, m).Encode())
		if err := a.broker.Do(a.ctx, http.MethodGet, at, nil, &answer); err != nil {
			a.fault = err
			return nil, false
		}
		a.byKey[route] = answer.Queues
		return answer.Queues, true
	}
	return nil, false
}

func (a *routeAsker) query(key string, m *archive.Message) url.Values {
	query := url.Values{"routing_key": {key}}
	var properties struct{ Headers json.RawMessage }
	text, _ := render.PropertiesJSON(&segment.Publish{Header: m.Header}, m.Flags, false) // the message has been checked
	_ = json.Unmarshal(text, &properties)
	for name, value := range map[string][]byte{"headers": properties.Headers, "payload": m.Body} {
		if len(value) > maxRoutedBytes {
			a.estimated = true
		} else if len(value) > 0 {
			query.Set(name, string(value))
		}
	}
	return query
}

// warnings says what the dry run has not established.
func (a *routeAsker) warnings() (lines []string) {
	if a.fault != nil {
		lines = append(lines, fmt.Sprintf("the queues marked %s are not known: %v", unknownQueues, a.fault))
	}
	if a.estimated {
		lines = append(lines, "some messages were routed without their own headers or body, which matters for headers exchanges and selectors")
	}
	return lines
}
