package main

import (
	"fmt"
	"net/url"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/conservation"
)

// checkConservation drains the cluster after the clients have ended. No client asks for a removal, so each confirmed message must be
// consumed. The flows have checked those that clients have consumed, and the ledger gets all others.
func (r *run) checkConservation() error {
	ledger := conservation.NewLedger(func(body []byte) string {
		if m, err := parseMessage(body); err == nil {
			return m.String()
		}
		return ""
	})
	owed := 0
	for _, l := range r.loads {
		for queue := range durableQueues {
			ledger.Forbid(l.vhost, queue, conservation.Rejection, conservation.Expiry, conservation.Overflow)
		}
		for _, f := range l.flows {
			for _, m := range f.unconsumed() {
				ledger.Confirm(m.String())
				owed++
			}
		}
	}
	via := r.leader(0)
	b := conservation.Broker{
		Request: func(method, path, body string) ([]byte, error) { return via.Request(r.ctx, method, "/api/"+path, body) },
		Dial: func(vhost string) (*amqp.Connection, error) {
			return amqp.Dial(fmt.Sprintf("amqp://%s:%s@%s/%s", user, password, via.AMQP, url.PathEscape(vhost)))
		},
		Timeout: r.timeout,
	}
	for _, p := range r.placed {
		b.Dirs = append(b.Dirs, p.leader.Dir)
	}
	if _, err := ledger.Check(r.ctx, b); err != nil {
		return err
	}
	r.print("the cluster is at rest, and the remaining %d confirmed messages were consumed", owed)
	return nil
}

// unconsumed returns the confirmed durable messages that no client has consumed.
func (f *flow) unconsumed() (messages []message) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.confirmed.Iterate(func(number uint32) bool {
		if m := (message{flow: f.name, host: f.host, number: number}); !f.transient && (!f.delivered.Contains(number) || m.isPoison()) {
			messages = append(messages, m)
		}
		return true
	})
	return messages
}

// isPoison reports whether the message's consumer rejects it every time, so that it is parked until the end of the run.
func (m message) isPoison() bool { return m.flow == failingQueue && m.number%20 == 0 }
