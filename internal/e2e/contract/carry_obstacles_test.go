package contract

import (
	"slices"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// carryObstacle is a column of the table.
type carryObstacle struct {
	name string
	play func(*crossing)
}

var carryObstacles = []carryObstacle{
	{"none", func(c *crossing) {
		all := c.send(100, parcel{})
		c.start()
		c.wantAcross(0, all)
	}},
	{"large body", func(c *crossing) { c.refuseSome(parcel{size: c.limit * 3 / 2}, nil) }},
	{"large header", func(c *crossing) {
		c.passOrRefuse(parcel{properties: amqp.Publishing{Headers: amqp.Table{"trace": strings.Repeat("x", 100_000)}}})
	}},
	{"foreign user", func(c *crossing) { c.passOrRefuse(parcel{properties: amqp.Publishing{UserId: "guest"}}) }},
	{"forbidden topic", func(c *crossing) { c.refuseSome(parcel{odd: true}, c.forbid()) }},
	{"no route", func(c *crossing) { c.refuseSome(parcel{odd: true}, c.unbind()) }},
	{"full", func(c *crossing) {
		undo, all := c.fill(), c.send(30, parcel{})
		c.start()
		c.await("a report of the obstacle", func() bool { return c.trouble() != "" })
		undo()
		c.goOn()
		c.wantAcross(0, all)
	}},
	{"interrupted", func(c *crossing) {
		c.proxy.StallAfter(200_000)
		all := c.send(200, parcel{size: 2000})
		c.start()
		c.await("a transfer", c.proxy.Stalled)
		c.proxy.Refuse()
		all = append(all, c.send(10, parcel{})...)
		c.proxy.Resume()
		c.goOn()
		c.wantAcross(1, all)
	}},
	{"slow", func(c *crossing) { // one message takes longer than three heartbeats of a second
		const steps, step = 40, 5000
		c.proxy.StallAfter(step)
		all := append(c.send(1, parcel{size: steps * step}), c.send(5, parcel{})...)
		c.start()
		for range steps {
			time.Sleep(100 * time.Millisecond) // pause: it makes the network slow
			c.proxy.StallAfter(step)
		}
		c.proxy.Resume()
		c.wantAcross(0, all)
	}},
	{"settings changed", func(c *crossing) {
		before := c.send(100, parcel{})
		c.start()
		c.wantAcross(0, before)
		c.change()
		after := c.send(20, parcel{})
		c.goOn()
		c.wantAcross(1, after)
	}},
}

// refuseSome sends parcels that the destination refuses: first, in a row, and between others. If the cause can be undone, a retry must
// then deliver them.
func (c *crossing) refuseSome(like parcel, undo func()) {
	var refused, rest []parcel
	for _, count := range []int{1, 2} {
		refused = append(refused, c.send(count, like)...)
		rest = append(rest, c.send(10, parcel{})...)
	}
	c.start()
	c.wantAcross(1, rest)
	c.wantSetAside(refused)
	if undo == nil {
		return
	}
	undo()
	c.retry()
	c.goOn()
	c.wantAcross(1, refused)
	c.wantSetAside(nil)
}

// passOrRefuse sends a parcel that only some destinations refuse. It must either arrive in its turn, or be set aside.
func (c *crossing) passOrRefuse(like parcel) {
	before, doubtful, after := c.send(10, parcel{}), c.send(1, like), c.send(10, parcel{})
	c.start()
	var bodies []string
	c.await("the last message", func() bool {
		bodies = append(bodies, c.arrived()...)
		return slices.Contains(bodies, after[len(after)-1].body())
	})
	if !slices.Contains(bodies, doubtful[0].body()) {
		c.wantSetAside(doubtful)
		doubtful = nil
	}
	c.arrived = func() []string { return bodies }
	c.wantAcross(1, slices.Concat(before, doubtful, after))
}
