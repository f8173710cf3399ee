package state

import (
	"errors"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/router"
)

// Inquiry routes messages under a virtual host's topology lock. One goroutine reuses it for many messages.
type Inquiry struct {
	message.Inquiry

	host       *Host  // whose topology lock is held
	generation uint64 // of its router, when the routing under way began
	pause      func() bool
	long       bool // it has an element in State.longRoutings
}

// mostChanges is how often a routing restarts because the topology has changed. The last attempt keeps the lock: a client
// that declares and deletes without end must not keep others' messages from being routed.
const mostChanges = 3

// Ask calls route, which asks the router of a virtual host about the message, with the topology's lock held for reading. A
// routing that takes long lets others in meanwhile, and restarts if they have changed the topology.
func (i *Inquiry) Ask(h *Host, route func() error) error {
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	defer i.endTurn()
	if i.pause == nil { // bound once, because a method value allocates
		i.pause = i.letOthersIn
	}
	i.host, i.Message.Pause = h, i.pause
	for changes := 0; ; changes++ {
		if changes == mostChanges {
			i.Message.Pause = nil
		}
		i.generation = h.Topology.Router.Generation()
		if err := route(); !errors.Is(err, router.ErrChanged) {
			return err
		}
	}
}

// letOthersIn is the message's Pause: who waits to change the topology does so now, and other long routings have their turns.
func (i *Inquiry) letOthersIn() bool {
	topology := &i.host.Topology
	topology.RUnlock()
	i.endTurn()
	i.host.of.longRoutings <- struct{}{}
	i.long = true
	if !topology.TryRLock() {
		i.endTurn() // other virtual hosts must not wait for this one's lock
		topology.RLock()
	}
	return topology.Router.Generation() == i.generation
}

func (i *Inquiry) endTurn() {
	if i.long {
		i.long = false
		<-i.host.of.longRoutings
	}
}
