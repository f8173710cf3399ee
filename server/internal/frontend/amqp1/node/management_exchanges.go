package node

import (
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
)

// exchangeName is like pathName, but allows the default exchange, which package topology then refuses.
func (r *request) exchangeName() (string, error) {
	if r.name == "" {
		return "", nil
	}
	return r.pathName()
}

// putExchange declares an exchange (A1-MGMT-15).
func (c *Client) putExchange(r *request) (status int, body any, err error) {
	d := topology.ExchangeDeclaration{Type: router.Direct, Durable: true}
	if d.Name, err = r.exchangeName(); err == nil {
		err = r.read(fields{"type": &d.Type, "durable": &d.Durable, "auto_delete": &d.AutoDelete, "internal": &d.Internal, "arguments": &d.Arguments})
	}
	if err != nil {
		return 0, nil, err
	}
	if types := router.Types(); !slices.Contains(types, d.Type) {
		return 0, nil, failf(400, "unknown exchange type '%s'; use one of %s", excerpt(d.Type), strings.Join(types, ", "))
	}
	return 204, nil, c.conn.DeclareExchange(d)
}

// deleteExchange deletes an exchange, which may be missing (A1-MGMT-16).
func (c *Client) deleteExchange(r *request) (int, any, error) {
	name, err := r.exchangeName()
	if err != nil {
		return 0, nil, err
	}
	return 204, nil, c.conn.DeleteExchange(name, false)
}
