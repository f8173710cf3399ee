package amqp091

import (
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Sinks returns the connections of a group as the broker sees them.
func Sinks(g *frontend.Group) (sinks []broker.Sink) {
	for _, h := range g.Handlers() {
		sinks = append(sinks, h.(*conn))
	}
	return sinks
}

// ChannelOf is a channel of a connection that is idle.
func ChannelOf(s broker.Sink, number uint16) *queue.Session {
	return s.(*conn).channels[number].Session.Session
}

// ReadBuffer is the size of the read buffer of a connection that is idle.
func ReadBuffer(s broker.Sink) int { return s.(*conn).In.Size() }

// ConnectionForced is what an operator's close is worded as.
func ConnectionForced(why string) *refusal.Error {
	return refusal.Errorf(refusal.Gone, "%s", why)
}
