//go:build linux

package main

import (
	"context"
	"net"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/wire/streamclient"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

func streamAddress(n *node) string { return n.stream }

// namedPublisher sends a flow to a stream in bundles. After a reconnect it repeats the unconfirmed ids, which must be stored only once.
func (l *load) namedPublisher(f *flow, vhost, stream string) session {
	var open []sending
	return func(ctx context.Context, conn net.Conn, via *node, _ uint32) error {
		c := streamclient.New(conn, 4096, loginTimeout)
		if err := c.LogIn("chaos", user, password, vhost); err != nil {
			return err
		}
		if _, err := c.Call(wire.DeclarePublisher, uint8(0), f.name, stream); err != nil {
			return err
		}
		for i := range open {
			open[i].minority = 0 // a majority may have the first copy
		}
		for sleep(ctx, tick) {
			for n := l.burst(); n > 0 && len(open) < window && !f.full(); n-- {
				open = append(open, f.send(via, 0)) // the ids order all connections
			}
			if len(open) == 0 {
				continue
			}
			var entries []bundle.Entry
			for _, s := range open {
				entries = append(entries, streamtest.Entry(uint64(s.number), streamtest.Data(string(s.body()))))
			}
			if err := streamtest.Publish(c, entries...); err != nil {
				return err
			}
			l.confirm(open...)
			open = nil
		}
		return ctx.Err()
	}
}
