package events

import (
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
)

// Only one virtual host has the event exchange. If it belongs to another raft group, events are sent to that group's leader.

// Exported is an event on its way to another group.
type Exported struct {
	Key     string `json:"key"`
	Headers []byte `json:"headers"` // a field table
}

// muteFor is how long no events are built after the other group has had no use for some.
const muteFor = 250 * time.Millisecond

// exports reports whether events should be sent to another group.
func (p *Publisher) exports() bool {
	if p.cfg.Export == nil || p.muted.Load() {
		return false
	}
	host, _ := p.cfg.State.Control.State().VHost(router.EventVHost)
	return host.Remote
}

func (p *Publisher) export(events []Event) {
	var exported []Exported
	for _, e := range events {
		if !e.Vital { // these are the node's alarms, which each of its groups would repeat
			exported = append(exported, Exported{e.Key, e.Headers.Raw()})
		}
	}
	if len(exported) == 0 {
		return
	}
	if heard, err := p.cfg.Export(exported); err != nil || !heard {
		p.muted.Store(true)
		time.AfterFunc(muteFor, func() { p.muted.Store(false) })
	}
}

// Import publishes the events of another group soon, and reports whether anything is bound to the event exchange.
func (p *Publisher) Import(exported []Exported) (heard bool, err error) {
	if p.cfg.State.EventHost() == nil {
		return false, nil
	}
	for _, e := range exported {
		headers, err := amqp.RawTable(e.Headers).Decode()
		if err != nil {
			return true, fmt.Errorf("event %s: %w", e.Key, err)
		}
		if headers == nil {
			headers = amqp.Table{}
		}
		p.Tell(Event{Key: e.Key, Headers: headers})
	}
	return true, nil
}
