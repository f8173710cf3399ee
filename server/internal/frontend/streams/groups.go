package streams

import (
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

// groups chooses the single active consumer among the subscriptions that share a stream and a name. Member i mod n has partition i of a
// super stream, in order of arrival. Any other stream counts as partition 0, so its oldest member is active.
//
// A group has one ConsumerUpdate open at a time. So the next member starts only when the last one has stepped down, and has had the chance
// to store its offset. Groups are not stored: a change of leader ends all their connections.
type groups struct {
	mu  sync.Mutex
	all map[groupKey]*group
}

type groupKey struct {
	stream *queue.Queue
	name   string
}

type group struct {
	key       groupKey
	partition int
	members   []*member
	holder    *member     // has been told that it is active, and has not stepped down; or nil
	leaving   bool        // the holder has been told to step down
	awaited   *time.Timer // nil unless the holder owes an answer
}

type member struct {
	client
	group *group
}

// client is a member's subscription. Its methods must not block.
type client interface {
	// tell sends a ConsumerUpdate.
	tell(active bool)
	// evict closes the connection, after which the member leaves.
	evict()
}

// answerTimeout is how long a member may hold up its group.
const answerTimeout = time.Minute

func (gs *groups) join(key groupKey, partition int, c client) *member {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if gs.all == nil {
		gs.all = make(map[groupKey]*group)
	}
	if gs.all[key] == nil {
		gs.all[key] = &group{key: key, partition: partition}
	}
	m := &member{c, gs.all[key]}
	m.group.members = append(m.group.members, m)
	m.group.rebalance()
	return m
}

func (gs *groups) leave(m *member) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	g := m.group
	if g.holder == m {
		g.stopWaiting()
		g.holder = nil
	}
	if g.members = slices.DeleteFunc(g.members, func(other *member) bool { return other == m }); len(g.members) == 0 {
		delete(gs.all, g.key)
	} else {
		g.rebalance()
	}
}

// answered takes the holder's answer, and reports whether it may get messages now.
func (gs *groups) answered(m *member) (active bool) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	g := m.group
	g.stopWaiting()
	if g.leaving {
		g.holder = nil
	}
	g.rebalance()
	return g.awaited == nil
}

func (g *group) stopWaiting() {
	if g.awaited != nil {
		g.awaited.Stop()
		g.awaited = nil
	}
}

func (g *group) rebalance() {
	wanted := g.members[g.partition%len(g.members)]
	if g.awaited != nil || g.holder == wanted {
		return
	}
	if g.leaving = g.holder != nil; !g.leaving {
		g.holder = wanted
	}
	g.awaited = time.AfterFunc(answerTimeout, g.holder.evict)
	g.holder.tell(!g.leaving)
}
