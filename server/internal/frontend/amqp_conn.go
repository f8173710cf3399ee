package frontend

import "github.com/millrace-mq/millrace/server/internal/access"

// AMQPConn is the part of a connection that all versions of AMQP share.
type AMQPConn struct {
	Conn
	Listener access.Listener // the kind of port; immutable
	Out      Writer
	In       Input // owned by the reader
}

// Protocol is one version of AMQP on an [AMQPConn].
type Protocol interface {
	Handler
	Encoder
}

// Attach gives the connection to the protocol that its header asks for. name is shown to operators.
func (c *AMQPConn) Attach(name string, p Protocol) {
	c.facts.Protocol = name
	c.Out.Init(&c.Conn, p)
	c.Config.Group.mu.Lock() // for Group.Handlers
	defer c.Config.Group.mu.Unlock()
	c.handler = p
}
