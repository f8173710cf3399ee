package broker

import "github.com/millrace-mq/millrace/server/internal/state"

// maxRuns is how many runs a connection collects before it takes the state lock only to count them.
const maxRuns = 256

// countSource counts a message for the queues on its route, under the name of its exchange. The queues learn of it with the next flush.
func (c *Connection) countSource(to *state.Route) {
	if n := len(c.runs); n > 0 && c.runs[n-1].to == to && c.runs[n-1].from == c.routes.exchange {
		c.runs[n-1].n++
		return
	}
	if len(c.runs) == maxRuns {
		c.reportSources()
	}
	c.runs = append(c.runs, runToSame{c.routes.exchange, to, 1})
}

// reportSources passes the counts to the queues.
func (c *Connection) reportSources() {
	if len(c.runs) > 0 {
		c.vhost.LockQueues()
		c.reportSourcesLocked()
		c.vhost.UnlockQuiet()
	}
}

func (c *Connection) reportSourcesLocked() {
	for _, r := range c.runs {
		for _, q := range r.to.Clients() {
			q.Stats().CountFrom(r.from.handle, r.n)
		}
	}
	clear(c.runs)
	c.runs = c.runs[:0]
}
