package broker

import (
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// SkipLocal keeps the connection's publishes out of the queues for which noLocal is true, as long as the connection has such a queue to
// itself or is its exclusive consumer. Only the connection's reader may call it.
func (c *Connection) SkipLocal(noLocal func(*queue.Queue) bool) { c.noLocal = noLocal }

// withoutLocal takes the queues that [Connection.SkipLocal] describes out of a route.
func (c *Connection) withoutLocal(r *state.Route) *state.Route {
	return r.Without(c.host, func(q *queue.Queue) bool {
		if !c.noLocal(q) {
			return false
		}
		c.vhost.LockQueues()
		defer c.vhost.UnlockQuiet()
		return q.ExclusiveTo() == c.Owner || q.ConsumedOnlyBy(&c.Outlet)
	})
}
