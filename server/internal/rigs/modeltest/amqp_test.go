package modeltest

import (
	"errors"
	"net"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// connection is an AMQP connection. The administrator has one to each virtual host, and it owns the exclusive queues.
type connection struct {
	*amqp.Connection
	socket  net.Conn
	channel *amqp.Channel // in confirm mode; nil after a refusal
	returns chan amqp.Return
}

func (r *run) dial(host, user, password string) (*connection, error) {
	socket, err := net.DialTimeout("tcp", r.entry().amqp, brokertest.Timeout)
	r.must(err)
	c, err := amqp.Open(socket, amqp.Config{Vhost: host, Locale: "en_US", SASL: []amqp.Authentication{&amqp.PlainAuth{Username: user, Password: password}}})
	if err != nil {
		_ = socket.Close()
		return nil, err
	}
	return &connection{Connection: c, socket: socket}, nil
}

func (r *run) connection(h *model.Host) *connection {
	if r.connections[h.Name] == nil {
		c, err := r.dial(h.Name, model.Admin, model.Admin)
		r.must(err)
		r.connections[h.Name] = c
	}
	return r.connections[h.Name]
}

func (r *run) newChannel(c *connection) *amqp.Channel {
	ch, err := c.Channel()
	r.must(err)
	return ch
}

// channel returns the administrator's channel for methods that leave nothing behind on it.
func (r *run) channel(h *model.Host) *amqp.Channel { return r.channelOf(r.connection(h)) }

func (r *run) channelOf(c *connection) *amqp.Channel {
	if c.channel == nil || c.channel.IsClosed() {
		c.channel = r.newChannel(c)
		c.returns = c.channel.NotifyReturn(make(chan amqp.Return, 1))
		r.must(c.channel.Confirm(false))
	}
	return c.channel
}

// roundTrip returns when the broker has handled everything that was sent on a channel.
func roundTrip(ch *amqp.Channel) error {
	return ch.ExchangeDeclarePassive("amq.direct", "direct", true, false, false, false, nil)
}

// refusal returns the text of an error that must be nil or have a reply code.
func (r *run) refusal(err error, code int) string {
	if refused, ok := errors.AsType[*amqp.Error](err); ok && refused.Code == code {
		return refused.Reason
	}
	r.must(err)
	return ""
}

// await returns the next event of a channel.
func await[T any](r *run, what string, events <-chan T) T {
	timer := time.NewTimer(r.timeout)
	defer timer.Stop()
	var event T
	open := false
	select {
	case event, open = <-events:
	case <-timer.C:
	}
	if !open {
		r.failf("the broker has not sent %s", what)
	}
	return event
}

// dropObsoleteClients closes the channels and connections whose queue or virtual host has been deleted.
func (r *run) dropObsoleteClients() {
	for name, c := range r.connections {
		if r.m.Hosts[name] == nil {
			await(r, "the end of a connection to a deleted virtual host", closed(c))
			_ = c.socket.Close()
			delete(r.connections, name)
		}
	}
	for id, rd := range r.readers {
		h := r.m.Hosts[rd.host]
		if h != nil && h.Channels[id] == nil {
			r.must(rd.Close())
		}
		if h == nil || h.Channels[id] == nil {
			delete(r.readers, id)
		}
	}
	r.dropObsoleteReceivers()
	r.dropObsoleteDevices()
}

// closed returns a channel that gets an event when a connection has ended.
func closed(c *connection) <-chan bool {
	done, reason := make(chan bool, 1), c.NotifyClose(make(chan *amqp.Error, 1))
	go func() {
		<-reason
		done <- true
	}()
	return done
}
